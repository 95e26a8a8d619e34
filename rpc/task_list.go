package rpc

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	defaultPageSize = 100
	maxPageSize     = 1000 // limits the records that are read under one read lock
)

// ListTasks returns one page of tasks, newest first. A page is short if its tasks are large or its
// search times out, and its token then continues from that point.
func (s *Server) ListTasks(ctx context.Context, req *taskraftv1.ListTasksRequest) (*taskraftv1.ListTasksResponse, error) {
	var v violations
	level := v.parseConsistency(req.GetConsistency(), leader.Stale)
	size := v.parsePageSize(req.GetPageSize())
	filter := v.parseFilter(req.GetFilter())
	before, ok := decodePageToken(req.GetPageToken(), req.GetFilter())
	if !ok {
		v.add("page_token", "not a page token for this list: start again without one")
	}
	if err := v.err(); err != nil {
		return nil, err
	}
	q := &taskSearch{
		read: leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, filter: filter, visible: newRowFilter(ctx, roleForFilter(filter)),
		before: before, size: size, withContent: req.GetFull(),
	}
	if err := s.searchTasks(ctx, q); err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.ListTasksResponse{Tasks: q.tasks, Position: s.position(q.position), Warning: q.warning}
	if q.lowestSearchedID > 1 {
		out.NextPageToken = encodePageToken(q.lowestSearchedID, req.GetFilter())
	}
	if q.timedOut {
		out.SearchedTo = q.lowestSearchedID
	}
	return out, nil
}

// ListQueues returns one page of queues, sorted by name.
func (s *Server) ListQueues(ctx context.Context, req *taskraftv1.ListQueuesRequest) (*taskraftv1.ListQueuesResponse, error) {
	var v violations
	level := v.parseConsistency(req.GetConsistency(), leader.Stale)
	size := v.parsePageSize(req.GetPageSize())
	after := v.parseNamePageToken(req.GetPageToken(), &queueNameRule)
	if err := v.err(); err != nil {
		return nil, err
	}
	out := &taskraftv1.ListQueuesResponse{}
	visible := newRowFilter(ctx, rights.Watch)
	var page pageBudget
	pos, err := s.node.Read(ctx, leader.ReadOptions{Level: level, MinIndex: req.GetMinIndex()}, func(m *fsm.Machine) {
		presence := m.Presence()
		for q := range m.QueuesAfter(after) {
			if !visible.allowsQueue(q.Name) {
				continue
			}
			row := toAPIQueue(q, presence)
			if n := len(out.Queues); n == size || !page.add(row) {
				out.NextPageToken = base64.RawURLEncoding.EncodeToString([]byte(out.Queues[n-1].Name))
				return
			}
			out.Queues = append(out.Queues, row)
		}
	})
	if err != nil {
		return nil, s.toStatus(err)
	}
	out.Position = s.position(pos)
	return out, nil
}

// parsePageSize validates a page size and limits it to maxPageSize. 0 selects the default.
func (v *violations) parsePageSize(n int32) int {
	switch {
	case n < 0:
		v.add("page_size", "got %d, want 0 to %d", n, maxPageSize)
		return 1
	case n == 0:
		return defaultPageSize
	}
	return min(int(n), maxPageSize)
}

// encodePageToken returns a page token that holds the last id returned and a checksum of the
// filter, so that the token is rejected for any other list.
func encodePageToken(before uint64, filter string) string {
	b := binary.BigEndian.AppendUint64(nil, before)
	b = binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE([]byte(filter)))
	return base64.RawURLEncoding.EncodeToString(b)
}

func decodePageToken(token, filter string) (before uint64, ok bool) {
	if token == "" {
		return 0, true
	}
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) != 12 || binary.BigEndian.Uint32(b[8:]) != crc32.ChecksumIEEE([]byte(filter)) {
		return 0, false
	}
	before = binary.BigEndian.Uint64(b)
	return before, before > 0
}
