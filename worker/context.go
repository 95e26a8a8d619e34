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
	of      *attempt
	timeout attemptTimer
	watch   contextWatch

	mu        sync.Mutex
	real      context.Context
	cancel    context.CancelCauseFunc
	stopTimer func() // may be nil
	cause     error  // why it ended, if it did before it was made
}

func (c *taskContext) get() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.real == nil {
		var parent context.Context
		parent, c.stopTimer = c.timeout.start(c.base)
		c.real, c.cancel = context.WithCancelCause(parent)
		if c.cause != nil {
			c.cancel(c.cause)
		}
	}
	return c.real
}

// end cancels the context; the first cause stays. A nil cause is that its handler
// returned.
func (c *taskContext) end(cause error) {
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

// endCause returns the cause of end, nil while it was not called.
func (c *taskContext) endCause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cause
}

func (c *taskContext) Deadline() (time.Time, bool) { return c.timeout.get() }
func (c *taskContext) Err() error                  { return c.get().Err() }

func (c *taskContext) Done() <-chan struct{} {
	c.watch.noteUse(c)
	return c.get().Done()
}

// Value is also called by every context that was derived from this one.
func (c *taskContext) Value(key any) any {
	switch key.(type) {
	case attemptKey:
		return c.of
	case keptKey, operationKey, sagaKey, timeoutKey:
		return nil
	}
	c.watch.noteUse(c)
	return c.get().Value(key)
}

// relayContext is the context of a kept handler. It has the deadline of the handler's latest attempt, and ends with
// that attempt, unless that was suspended.
type relayContext struct {
	base    context.Context
	handler *keptHandler
	done    chan struct{}
}

func (c *relayContext) Deadline() (time.Time, bool) {
	a := c.handler.attempt.Load()
	if a.ctx.endCause() == context.Canceled { // between two attempts, a passed deadline would fail all network calls
		return time.Time{}, false
	}
	return a.ctx.Deadline()
}

func (c *relayContext) Done() <-chan struct{} { return c.done }

func (c *relayContext) Err() error {
	select {
	case <-c.done:
		return c.handler.attempt.Load().ctx.Err()
	default:
		return nil
	}
}

func (c *relayContext) Value(key any) any {
	if key == (keptKey{}) {
		return c.handler
	}
	if key == (attemptKey{}) || c.Err() != nil { // context.Cause looks here too
		return c.handler.attempt.Load().ctx.Value(key)
	}
	return c.base.Value(key)
}

type keptKey struct{}

// keptOf returns nil unless the handler of ctx can outlive its attempt.
func keptOf(ctx context.Context) *keptHandler {
	k, _ := ctx.Value(keptKey{}).(*keptHandler)
	return k
}

// lifeOf returns the context with which the worker has called the handler of ctx.
func lifeOf(ctx context.Context) context.Context {
	if k := keptOf(ctx); k != nil {
		return k.ctx
	}
	return &attemptOf(ctx).ctx
}

// attemptKey leads from a handler's context to its attempt.
type attemptKey = handlerinfo.AttemptKey

// IsOfTask implements handlerinfo.Attempt.
func (a *attempt) IsOfTask(cluster string, id uint64) bool {
	return a.task.ID == id && a.task.Cluster == cluster
}

func attemptOf(ctx context.Context) *attempt {
	a, _ := ctx.Value(attemptKey{}).(*attempt)
	return a
}

// TaskOf returns the running task from a handler's context or any context derived from it. It
// returns nil outside a handler. Do not retain the task after the handler returns.
//
// The handler of a workflow can continue in a later attempt, so call TaskOf again after a wait for the current
// fencing token and deadline.
func TaskOf(ctx context.Context) *Task {
	if a := attemptOf(ctx); a != nil {
		return &a.task
	}
	return nil
}
