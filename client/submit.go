package client

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/calls/tracing"
)

// Submit submits (enqueues) one task. If it returns nil, the task is stored durably on a quorum.
// Concurrent submits are combined into few calls, but each is accepted or rejected independently.
func (c *Client) Submit(ctx context.Context, t Task) (Receipt, error) {
	if bad := c.check(&t, ""); bad != nil {
		return Receipt{}, invalidArgument("submit", bad...)
	}
	ctx, span := c.startSpan(ctx)
	if span == nil {
		return c.submit(ctx, &t)
	}
	t.joinTrace(span)
	r, err := c.submit(ctx, &t)
	endSpan(span, err, tracing.Uint64Attribute(tracing.TaskKey, r.ID))
	return r, err
}

// submit makes a call for a task, or lets it share one with others.
func (c *Client) submit(ctx context.Context, t *Task) (Receipt, error) {
	if t.mayHaveBlobs() {
		return c.submitOne(ctx, t)
	}
	if c.batcher.tryStartDirect() {
		defer c.batcher.finishDirect()
		return c.submitOne(ctx, t)
	}
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	s := newSyncSubmit(ctx, *t)
	c.batcher.submit(s, len(t.Payload))
	select {
	case result := <-s.done:
		s.barrier.done()
		s.recycle()
		return result.receipt, result.err
	case <-ctx.Done():
		return s.abandon(ctx, c.leaderConn)
	}
}

// syncSubmit is the task of one Submit that shares a call with others.
type syncSubmit struct {
	ctx   context.Context // the caller's
	task  Task
	stage atomic.Uint32 // a stage: queued, sent, or over when the caller has given up
	done  chan submitResult

	barrier *resumeBarrier // of its call, which sets it before it answers
}

type submitResult struct {
	receipt Receipt
	err     error
}

var syncSubmitPool = sync.Pool{New: func() any { return &syncSubmit{done: make(chan submitResult, 1)} }}

func newSyncSubmit(ctx context.Context, t Task) *syncSubmit {
	s := syncSubmitPool.Get().(*syncSubmit)
	s.ctx, s.task = ctx, t
	s.stage.Store(uint32(stageQueued))
	return s
}

// recycle takes back a submission whose answer was received.
func (s *syncSubmit) recycle() {
	s.ctx, s.task, s.barrier = nil, Task{}, nil
	syncSubmitPool.Put(s)
}

func (s *syncSubmit) markSent() (Task, bool) {
	return s.task, s.ctx.Err() == nil && s.stage.CompareAndSwap(uint32(stageQueued), uint32(stageSent))
}

func (s *syncSubmit) callerContext() context.Context { return s.ctx }

func (s *syncSubmit) accept(r Receipt) { s.done <- submitResult{receipt: r} }

func (s *syncSubmit) reject(err error) { s.done <- submitResult{err: err} }

// abandon returns what is known of a task whose caller has given up.
func (s *syncSubmit) abandon(ctx context.Context, leaderConn *leaderconn.Tracker) (Receipt, error) {
	unsent := s.stage.CompareAndSwap(uint32(stageQueued), uint32(stageFinished))
	select {
	case result := <-s.done: // it came at the same moment
		return result.receipt, result.err
	default:
		return Receipt{}, wrapError("submit", &leaderconn.GaveUpError{
			Cause: context.Cause(ctx), Maybe: !unsent, NoLeader: leaderConn.Leader().GetGrpc() == "", Unreachable: leaderConn.Unreachable(),
		}, true)
	}
}
