package worker

import (
	"context"
	"sync"
	"time"
)

// attemptTimer is the worker's copy of an attempt's timeout. It pauses while an upload waits for room, because the masters
// then extend the attempt. They stop an attempt that they have not extended.
type attemptTimer struct {
	mu       sync.Mutex
	deadline time.Time   // zero: none
	timer    *time.Timer // nil until the handler uses its context
	pauses   int
	pausedAt time.Time
	stopped  bool
}

// start returns a context that expires at the deadline, and a function that releases it.
func (t *attemptTimer) start(base context.Context) (context.Context, func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	remaining := time.Until(t.deadline)
	switch {
	case t.deadline.IsZero():
		return base, nil
	case base.Err() != nil || (remaining <= 0 && t.pauses == 0):
		return context.WithDeadlineCause(base, t.deadline, ErrTimedOut)
	}
	ctx, cancel := context.WithCancelCause(base)
	t.timer = time.AfterFunc(remaining, func() {
		if deadline, running := t.currentDeadline(); running && !time.Now().Before(deadline) {
			cancel(ErrTimedOut)
		}
	})
	return &expiringContext{Context: ctx, done: make(chan struct{})}, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.stopped = true
		t.timer.Stop()
		cancel(nil)
	}
}

// currentDeadline returns the deadline. There is none during a pause.
func (t *attemptTimer) currentDeadline() (time.Time, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pauses > 0 {
		return time.Time{}, false
	}
	return t.deadline, !t.deadline.IsZero()
}

// pause holds the timer until resume is called.
func (t *attemptTimer) pause() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pauses == 0 {
		t.pausedAt = time.Now()
	}
	t.pauses++
}

func (t *attemptTimer) resume() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pauses--
	if t.pauses > 0 || t.deadline.IsZero() {
		return
	}
	t.deadline = t.deadline.Add(time.Since(t.pausedAt))
	if t.timer != nil && !t.stopped {
		t.timer.Reset(time.Until(t.deadline))
	}
}

// isAttemptDeadline reports whether a deadline is that of the attempt of ctx, and not one that its handler has set.
func isAttemptDeadline(ctx context.Context, deadline time.Time) bool {
	attemptDeadline, _ := attemptFrom(ctx).ctx.Deadline()
	return deadline.Equal(attemptDeadline)
}

// expiringContext turns the cancellation of a context with ErrTimedOut into context.DeadlineExceeded. It must have exactly
// one child. Its channel is its own, so that package context does not attach that child to the inner context.
type expiringContext struct {
	context.Context
	done chan struct{}
}

func (c *expiringContext) Done() <-chan struct{} { return c.done }

func (c *expiringContext) Err() error {
	if context.Cause(c.Context) == ErrTimedOut {
		return context.DeadlineExceeded
	}
	return c.Context.Err()
}

// AfterFunc is how package context attaches the child.
func (c *expiringContext) AfterFunc(cancelChild func()) (stop func() bool) {
	return context.AfterFunc(c.Context, func() {
		close(c.done)
		cancelChild()
	})
}
