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
	defaultOutputPage = 1 << 20 // bytes
	maxOutputPage     = 2 << 20
	maxOutputAttempts = 1000
)

// ReadOutput returns one page of a task's output.
func (s *Server) ReadOutput(ctx context.Context, req *taskraftv1.ReadOutputRequest) (*taskraftv1.ReadOutputResponse, error) {
	var v violations
	v.id(req.GetId())
	read := leader.ReadOptions{Level: v.consistency(req.GetConsistency(), leader.Linearizable), MinIndex: req.GetMinIndex()}
	if req.GetPageSize() < 0 {
		v.add("page_size", "got %d, want 0 to %d", req.GetPageSize(), maxOutputPage)
	}
	one := req.GetAttempt() != 0 || req.GetFence() != 0
	if req.GetOffset() != 0 && !one {
		v.add("offset", "needs attempt or fence: each attempt has its own offsets")
	}
	var at output.Position
	var fromResult uint64
	scope := fmt.Sprint(req.GetId(), req.GetAttempt(), req.GetFence())
	v.numbersToken(req.GetPageToken(), scope, &at.Fence, &at.Offset, &fromResult)
	if err := v.err(); err != nil {
		return nil, err
	}
	o, pos, err := s.outputOf(ctx, read, req.GetId())
	if err != nil {
		return nil, err
	}
	if one {
		at.Fence = o.only(req.GetAttempt(), cmp.Or(at.Fence, req.GetFence()))
		at.Offset = max(at.Offset, req.GetOffset())
	}
	fromResult = o.useResult(at, fromResult)
	chunks, next, more, err := o.view.Read(ctx, at, int(min(cmp.Or(req.GetPageSize(), defaultOutputPage), maxOutputPage)))
	if err != nil {
		return nil, s.statusOf(err)
	}
	out := &taskraftv1.ReadOutputResponse{
		Output: outputChunks(chunks), Attempts: o.attempts[max(len(o.attempts)-maxOutputAttempts, 0):], Position: s.position(pos),
	}
	if more {
		out.NextPageToken = numbersToken(scope, next.Fence, next.Offset, fromResult)
	}
	return out, nil
}

// outputOf finds a task and its output, or returns a status. It asks the other masters only if they may have more.
func (s *Server) outputOf(ctx context.Context, read leader.ReadOptions, id uint64) (*taskOutput, leader.Position, error) {
	o := new(taskOutput)
	var known bool
	pos, err := s.node.Read(ctx, read, func(m *fsm.Machine) { o.task, known = m.Task(id) })
	if err == nil {
		o.reader, err = s.node.OutputReader()
	}
	if err != nil {
		return nil, pos, s.statusOf(err)
	}
	if o.task == nil {
		r, err := s.fromArchive(ctx, id, known)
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
	err = o.look(ctx, live, sawAll)
	lacks := func(a *taskraftv1.AttemptOutput) bool { return a.Missing > 0 || !a.Complete && !sawAll }
	if err == nil && slices.ContainsFunc(o.attempts, lacks) {
		err = o.look(ctx, live, o.reader.QueryPeers(ctx, id) || sawAll)
	}
	if err != nil {
		return nil, pos, s.statusOf(err)
	}
	return o, pos, nil
}

func outputChunks(chunks []output.Chunk) []*taskraftv1.OutputChunk {
	var out []*taskraftv1.OutputChunk
	for _, c := range chunks {
		out = append(out, &taskraftv1.OutputChunk{
			Task: c.Task, Fence: c.Fence, Attempt: c.Attempt, Offset: c.Offset, Stream: taskraftv1.OutputStream(c.Stream), Data: c.Data, End: c.End,
		})
	}
	return out
}

// numbersToken returns a page token of some numbers, with a checksum of the request that it is for.
func numbersToken(scope string, numbers ...uint64) string {
	b := binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE([]byte(scope)))
	for _, n := range numbers {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	return base64.RawURLEncoding.EncodeToString(b)
}

func (v *violations) numbersToken(token, scope string, numbers ...*uint64) {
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
