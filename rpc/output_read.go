package rpc

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	defaultOutputPageBytes = 1 << 20
	maxOutputPageBytes     = 2 << 20
	maxOutputAttempts      = 1000
)

// ReadOutput returns one page of a task's output.
func (s *Server) ReadOutput(ctx context.Context, req *taskraftv1.ReadOutputRequest) (*taskraftv1.ReadOutputResponse, error) {
	var v violations
	v.checkID(req.GetId())
	read := leader.ReadOptions{Level: v.parseConsistency(req.GetConsistency(), leader.Linearizable), MinIndex: req.GetMinIndex()}
	if req.GetPageSize() < 0 {
		v.add("page_size", "got %d, want 0 to %d", req.GetPageSize(), maxOutputPageBytes)
	}
	singleAttempt := req.GetAttempt() != 0 || req.GetFence() != 0
	if req.GetOffset() != 0 && !singleAttempt {
		v.add("offset", "needs attempt or fence: each attempt has its own offsets")
	}
	var at output.Position
	var fromResult uint64
	scope := fmt.Sprint(req.GetId(), req.GetAttempt(), req.GetFence())
	v.parseNumericPageToken(req.GetPageToken(), scope, &at.Fence, &at.Offset, &fromResult)
	if err := v.err(); err != nil {
		return nil, err
	}
	o, pos, err := s.loadTaskOutput(ctx, read, req.GetId())
	if err != nil {
		return nil, err
	}
	if singleAttempt {
		at.Fence = o.selectAttempt(req.GetAttempt(), cmp.Or(at.Fence, req.GetFence()))
		at.Offset = max(at.Offset, req.GetOffset())
	}
	fromResult = o.useResultAsOutput(at, fromResult)
	chunks, next, more, err := o.view.Read(ctx, at, int(min(cmp.Or(req.GetPageSize(), defaultOutputPageBytes), maxOutputPageBytes)))
	if err != nil {
		return nil, s.toStatus(err)
	}
	out := &taskraftv1.ReadOutputResponse{
		Output: toAPIOutputChunks(chunks), Attempts: o.attempts[max(len(o.attempts)-maxOutputAttempts, 0):], Position: s.position(pos),
	}
	if more {
		out.NextPageToken = encodeNumericPageToken(scope, next.Fence, next.Offset, fromResult)
	}
	return out, nil
}

// loadTaskOutput looks up a task and its output, or returns a status error. It queries the other
// masters only if they may have output that this master is missing.
func (s *Server) loadTaskOutput(ctx context.Context, read leader.ReadOptions, id uint64) (*taskOutput, leader.Position, error) {
	o := new(taskOutput)
	var known bool
	pos, err := s.node.Read(ctx, read, func(m *fsm.Machine) { o.task, known = m.Task(id) })
	if err == nil {
		o.reader, err = s.node.OutputReader()
	}
	if err != nil {
		return nil, pos, s.toStatus(err)
	}
	if o.task == nil {
		r, err := s.readArchivedTask(ctx, id, known)
		if err != nil {
			return nil, pos, err
		}
		o.task = r.Task
	}
	var live []leader.Output
	if read.Level != leader.Stale {
		live = s.node.LiveOutput(id)
	}
	sawAll := s.node.IsLeaderSince(o.task.SubmittedAt)
	err = o.refresh(ctx, live, sawAll)
	isIncomplete := func(a *taskraftv1.AttemptOutput) bool { return a.Missing > 0 || (!a.Complete && !sawAll) }
	if err == nil && slices.ContainsFunc(o.attempts, isIncomplete) {
		err = o.refresh(ctx, live, o.reader.QueryPeers(ctx, id) || sawAll)
	}
	if err != nil {
		return nil, pos, s.toStatus(err)
	}
	return o, pos, nil
}

func toAPIOutputChunks(chunks []output.Chunk) []*taskraftv1.OutputChunk {
	var out []*taskraftv1.OutputChunk
	for _, c := range chunks {
		out = append(out, &taskraftv1.OutputChunk{
			Task: c.Task, Fence: c.Fence, Attempt: c.Attempt, Offset: c.Offset, Stream: taskraftv1.OutputStream(c.Stream), Data: c.Data, End: c.End,
		})
	}
	return out
}

// encodeNumericPageToken encodes numbers as a page token. The token includes a checksum of scope, which
// identifies the request that the token is valid for.
func encodeNumericPageToken(scope string, numbers ...uint64) string {
	b := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(scope)))
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

func (v *violations) parseNumericPageToken(token, scope string, numbers ...*uint64) {
	if token == "" {
		return
	}
	b, err := base64.RawURLEncoding.DecodeString(token)
	if err != nil || len(b) != 4+8*len(numbers) || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE([]byte(scope)) {
		v.add("page_token", "not a page token for this request: start again without one")
		return
	}
	for i, n := range numbers {
		*n = binary.BigEndian.Uint64(b[4+8*i:])
	}
}
