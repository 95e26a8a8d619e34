package worker

import (
	"context"
	"sync"
	"time"
)

// attemptTimer enforces an attempt's timeout on the worker. It is paused while an upload waits for
// free blob storage, because the masters extend the attempt for that time. If the masters have not
// extended it, they abort the attempt themselves.
type attemptTimer struct {
	mu       sync.Mutex
	deadline time.Time   // zero means no deadline
	timer    *time.Timer // nil until the handler uses its context
	pauses   int
	pausedAt time.Time
	stopped  bool
}

// start returns a context that expires at the deadline, and a function that releases the context.
// The function is nil if there is no deadline.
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

// currentDeadline returns the deadline, and false if there is none or the timer is paused.
func (t *attemptTimer) currentDeadline() (time.Time, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.pauses > 0 {
		return time.Time{}, false
	}
	return t.deadline, !t.deadline.IsZero()
}

// pause stops the timer until the matching call of resume, which extends the deadline by the paused
// time. Pauses can overlap.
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

// isAttemptDeadline reports whether deadline is the deadline of the attempt that ctx belongs to,
// rather than one that the handler has set.
func isAttemptDeadline(ctx context.Context, deadline time.Time) bool {
	attemptDeadline, _ := attemptFrom(ctx).ctx.timeout.currentDeadline()
	return deadline.Equal(attemptDeadline)
}

// expiringContext makes a context that was cancelled with the cause ErrTimedOut report
// context.DeadlineExceeded. It has its own done channel, so that package context attaches a child
// through AfterFunc instead of directly to the inner context. It must have exactly one child,
// because AfterFunc closes that channel.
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

// AfterFunc is called by package context to attach the child context.
func (c *expiringContext) AfterFunc(cancelChild func()) (stop func() bool) {
	return context.AfterFunc(c.Context, func() {
		close(c.done)
		cancelChild()
	})
}
