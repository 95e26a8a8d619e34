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
		return Receipt{}, invalid("submit", bad...)
	}
	ctx, span := c.span(ctx)
	if span == nil {
		return c.submit(ctx, &t)
	}
	t.trace(span)
	r, err := c.submit(ctx, &t)
	endSpan(span, err, tracing.Uint64Attribute(tracing.TaskKey, r.ID))
	return r, err
}

// submit makes a call for a task, or lets it share one with others.
func (c *Client) submit(ctx context.Context, t *Task) (Receipt, error) {
	if t.mayHaveBlobs() {
		return c.submitOne(ctx, t)
	}
	if c.batcher.beginDirect() {
		defer c.batcher.endDirect()
		return c.submitOne(ctx, t)
	}
	ctx, cancel := c.withCallTimeout(ctx, 0)
	defer cancel()
	s := newSubmission(ctx, *t)
	c.batcher.submit(s, len(t.Payload))
	select {
	case a := <-s.done:
		s.resuming.done()
		s.recycle()
		return a.receipt, a.err
	case <-ctx.Done():
		return s.abandon(ctx, c.follow)
	}
}

// submission is the task of one Submit that shares a call with others.
type submission struct {
	ctx   context.Context // the caller's
	task  Task
	state atomic.Uint32 // a stage: queued, sent, or over when the caller has given up
	done  chan submitted

	resuming *resuming // of its call, which sets it before it answers
}

type submitted struct {
	receipt Receipt
	err     error
}

var submissions = sync.Pool{New: func() any { return &submission{done: make(chan submitted, 1)} }}

func newSubmission(ctx context.Context, t Task) *submission {
	s := submissions.Get().(*submission)
	s.ctx, s.task = ctx, t
	s.state.Store(uint32(queued))
	return s
}

// recycle takes back a submission whose answer was received.
func (s *submission) recycle() {
	s.ctx, s.task, s.resuming = nil, Task{}, nil
	submissions.Put(s)
}

func (s *submission) sending() (Task, bool) {
	return s.task, s.ctx.Err() == nil && s.state.CompareAndSwap(uint32(queued), uint32(sent))
}

func (s *submission) callerContext() context.Context { return s.ctx }

func (s *submission) accept(r Receipt) { s.done <- submitted{receipt: r} }

func (s *submission) refuse(err error) { s.done <- submitted{err: err} }

// abandon returns what is known of a task whose caller has given up.
func (s *submission) abandon(ctx context.Context, f *leaderconn.Tracker) (Receipt, error) {
	unsent := s.state.CompareAndSwap(uint32(queued), uint32(over))
	select {
	case a := <-s.done: // it came at the same moment
		return a.receipt, a.err
	default:
		return Receipt{}, wrap("submit", &leaderconn.GaveUpError{
			Cause: context.Cause(ctx), Maybe: !unsent, NoLeader: f.Leader().GetGrpc() == "", Unreachable: f.Unreachable(),
		}, true)
	}
}
