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
	t.SubmittedBy = t.submitterID(ctx)
	ctx, span := c.startSpan(ctx)
	if span == nil {
		return c.submit(ctx, &t)
	}
	t.joinTrace(span)
	r, err := c.submit(ctx, &t)
	endSpan(span, err, tracing.Uint64Attribute(tracing.TaskKey, r.ID))
	return r, err
}

// submit sends a task in its own call if the task may have blobs or the batcher has capacity for a
// direct call. Otherwise it queues the task for a shared call.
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

// syncSubmit is the submitter for a Submit call whose task shares an RPC with other tasks.
type syncSubmit struct {
	ctx   context.Context // the caller's context
	task  Task
	stage atomic.Uint32 // a submitStage: submitQueued, submitSent, or submitFinished if abandoned before it was sent
	done  chan submitResult

	barrier *wakeupBarrier // set by the batcher before it delivers the result
}

type submitResult struct {
	receipt Receipt
	err     error
}

var syncSubmitPool = sync.Pool{New: func() any { return &syncSubmit{done: make(chan submitResult, 1)} }}

func newSyncSubmit(ctx context.Context, t Task) *syncSubmit {
	s := syncSubmitPool.Get().(*syncSubmit)
	s.ctx, s.task = ctx, t
	s.stage.Store(uint32(submitQueued))
	return s
}

// recycle returns s to the pool. The caller must have received the result from s.done.
func (s *syncSubmit) recycle() {
	s.ctx = nil
	s.task = Task{}
	s.barrier = nil
	syncSubmitPool.Put(s)
}

func (s *syncSubmit) markSent() (Task, bool) {
	return s.task, s.ctx.Err() == nil && s.stage.CompareAndSwap(uint32(submitQueued), uint32(submitSent))
}

func (s *syncSubmit) callerContext() context.Context { return s.ctx }

func (s *syncSubmit) accept(r Receipt) { s.done <- submitResult{receipt: r} }

func (s *syncSubmit) reject(err error) { s.done <- submitResult{err: err} }

// abandon is called when the caller's context is done. It withdraws the task if the task is still
// queued, and returns the result if that has just arrived. Otherwise it returns an error, which
// matches ErrUncertain if the task has been sent.
func (s *syncSubmit) abandon(ctx context.Context, leaderConn *leaderconn.Tracker) (Receipt, error) {
	unsent := s.stage.CompareAndSwap(uint32(submitQueued), uint32(submitFinished))
	select {
	case result := <-s.done: // the result arrived at the same moment
		return result.receipt, result.err
	default:
		return Receipt{}, wrapError("submit", &leaderconn.GaveUpError{
			Cause: context.Cause(ctx), Maybe: !unsent, NoLeader: leaderConn.Leader().GetGrpc() == "", Unreachable: leaderConn.Unreachable(),
		}, true)
	}
}
