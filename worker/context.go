package worker

import (
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
)

// taskContext is a handler's context. The real one, with its timer, is made only
// when the handler uses it: short handlers never pay for it.
type taskContext struct {
	base    context.Context
	attempt *attempt
	timeout attemptTimer
	watch   contextWatch

	mu        sync.Mutex
	inner     context.Context
	cancel    context.CancelCauseFunc
	stopTimer func() // may be nil
	cause     error  // why it ended, if it did before it was made
}

func (c *taskContext) materialize() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.inner == nil {
		var parent context.Context
		parent, c.stopTimer = c.timeout.start(c.base)
		c.inner, c.cancel = context.WithCancelCause(parent)
		if c.cause != nil {
			c.cancel(c.cause)
		}
	}
	return c.inner
}

// cancelWith cancels the context; the first cause stays. A nil cause is that its handler
// returned.
func (c *taskContext) cancelWith(cause error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cause == nil {
		cause = context.Canceled
	}
	if c.cause == nil {
		c.cause = cause
	}
	if c.cancel != nil {
		c.cancel(cause)
	}
	if c.stopTimer != nil {
		c.stopTimer()
	}
}

// cancelCause returns the cause of end, nil while it was not called.
func (c *taskContext) cancelCause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}

func (c *taskContext) Deadline() (time.Time, bool) { return c.timeout.currentDeadline() }
func (c *taskContext) Err() error                  { return c.materialize().Err() }

func (c *taskContext) Done() <-chan struct{} {
	c.watch.observeUse(c)
	return c.materialize().Done()
}

// Value is also called by every context that was derived from this one.
func (c *taskContext) Value(key any) any {
	switch key.(type) {
	case attemptKey:
		return c.attempt
	case keptKey, operationKey, sagaKey, timeoutKey:
		return nil
	}
	c.watch.observeUse(c)
	return c.materialize().Value(key)
}

// keptContext is the context of a kept handler. It has the deadline of the handler's latest attempt, and ends with
// that attempt, unless that was suspended.
type keptContext struct {
	base    context.Context
	handler *keptHandler
	done    chan struct{}
}

func (c *keptContext) Deadline() (time.Time, bool) {
	a := c.handler.attempt.Load()
	if a.ctx.cancelCause() == context.Canceled { // between two attempts, a passed deadline would fail all network calls
		return time.Time{}, false
	}
	return a.ctx.Deadline()
}

func (c *keptContext) Done() <-chan struct{} { return c.done }

func (c *keptContext) Err() error {
	select {
	case <-c.done:
		return c.handler.attempt.Load().ctx.Err()
	default:
		return nil
	}
}

func (c *keptContext) Value(key any) any {
	if key == (keptKey{}) {
		return c.handler
	}
	if key == (attemptKey{}) || c.Err() != nil { // context.Cause looks here too
		return c.handler.attempt.Load().ctx.Value(key)
	}
	return c.base.Value(key)
}

type keptKey struct{}

// keptHandlerFrom returns nil unless the handler of ctx can outlive its attempt.
func keptHandlerFrom(ctx context.Context) *keptHandler {
	k, _ := ctx.Value(keptKey{}).(*keptHandler)
	return k
}

// handlerContext returns the context with which the worker has called the handler of ctx.
func handlerContext(ctx context.Context) context.Context {
	if k := keptHandlerFrom(ctx); k != nil {
		return k.ctx
	}
	return &attemptFrom(ctx).ctx
}

// attemptKey leads from a handler's context to its attempt.
type attemptKey = handlerinfo.AttemptKey

// IsOfTask implements handlerinfo.Attempt.
func (a *attempt) IsOfTask(cluster string, id uint64) bool {
	return a.task.ID == id && a.task.Cluster == cluster
}

func attemptFrom(ctx context.Context) *attempt {
	a, _ := ctx.Value(attemptKey{}).(*attempt)
	return a
}

// TaskOf returns the running task from a handler's context or any context derived from it. It
// returns nil outside a handler. Do not retain the task after the handler returns.
//
// The handler of a workflow can continue in a later attempt, so call TaskOf again after a wait for the current
// fencing token and deadline.
func TaskOf(ctx context.Context) *Task {
	if a := attemptFrom(ctx); a != nil {
		return &a.task
	}
	return nil
}
