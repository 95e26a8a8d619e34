package worker

import (
	"context"
	"runtime"
	"time"
)

// A wait blocks until its handler is idle, which means that all of its operations are waits. The handler is then kept
// (kept.go) or dropped (drop.go).

const (
	// branchDelay lets the other goroutines of a handler reach their next operation.
	branchDelay = time.Millisecond
	// failureDelay lets a goroutine return a failure before an ErrParked can take its place in an errgroup.
	failureDelay = 50 * time.Millisecond
	// busyDelay is how long waits block beside a step that does not end. It may need a lock that one of them holds.
	busyDelay = 10 * time.Second
)

// operation is a call of a handler that needs a valid attempt. It is guarded by history.mu.
type operation struct {
	history *history
	watch   *contextWatch
	outer   *operation // the step that it is a part of
	waits   int        // blocked operations: itself, and those inside it
	waited  bool       // it has had such an operation
	running bool       // it is a step whose function was called
	ended   bool
}

type operationKey struct{}

func operationOf(ctx context.Context) *operation {
	op, _ := ctx.Value(operationKey{}).(*operation)
	return op
}

// activity is the part of a history that tells when its handler is idle. It is guarded by history.mu.
type activity struct {
	concurrent bool // the handler is known to have other goroutines
	nestedWait bool // it has waited inside a step, which only a replay continues
	sawFailure bool // it has got one in this attempt

	busy         int // operations that are not blocked
	blocked      map[*operation]bool
	wake         chan struct{} // closed to unblock them
	firstBlocked time.Time
	lastActive   time.Time // when an operation last began or ended
	idleAt       time.Time
	idleTimer    *time.Timer
}

// beginOperation waits for an attempt if the task is suspended. The caller must call end.
func (h *history) beginOperation(ctx context.Context) *operation {
	op := &operation{history: h, watch: watchOf(ctx), outer: operationOf(ctx)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if op.outer == nil && h.busy+len(h.blocked) > 0 {
		h.concurrent = true
	}
	h.busy++
	h.lastActive = time.Now()
	h.kept.awaitAttempt()
	h.checkIdle()
	return op
}

// enter returns the context for the operations inside op.
func (op *operation) enter(ctx context.Context) context.Context {
	return &operationContext{Context: ctx, op: op}
}

func (op *operation) end() {
	h := op.history
	h.mu.Lock()
	defer h.mu.Unlock()
	op.ended = true
	op.watch.uses.Store(0)
	h.lastActive = time.Now()
	if op.waits == 0 {
		h.busy--
	}
	h.checkIdle()
}

// countWait adds 1 or -1 to the waits of op and of the steps around it. Called with mu held.
func (op *operation) countWait(delta int) {
	for ; op != nil; op = op.outer {
		wasBusy := op.waits == 0
		op.waits += delta
		op.waited = true
		if !op.ended && (wasBusy || op.waits == 0) {
			op.history.busy -= delta
		}
	}
}

// block returns when a wait should look at the history and at its context again. Called with mu held.
func (op *operation) block(ctx context.Context, caller goroutineID) {
	h := op.history
	h.concurrent = h.concurrent || caller != rootGoroutine
	h.nestedWait = h.nestedWait || op.outer != nil
	if h.wake == nil {
		h.wake = make(chan struct{})
		h.firstBlocked = time.Now()
	}
	wake, life, cancelled := h.wake, lifeOf(ctx), ctx.Done()
	if ctx.Err() == context.DeadlineExceeded { // see noteDeadline
		cancelled = nil
	}
	if !h.concurrent {
		h.mu.Unlock()
		runtime.Gosched() // to a goroutine that the handler has just started
		h.mu.Lock()
	}
	put(&h.blocked, op, true)
	op.countWait(1)
	h.checkIdle()
	h.mu.Unlock()
	select {
	case <-wake:
	case <-cancelled:
	case <-life.Done():
	}
	h.mu.Lock()
	op.unblock()
}

// unblock is called with mu held.
func (op *operation) unblock() {
	if op.history.blocked[op] {
		delete(op.history.blocked, op)
		op.countWait(-1)
	}
}

// wakeAll is called with mu held.
func (h *history) wakeAll() {
	for op := range h.blocked {
		op.unblock()
	}
	if h.wake != nil {
		close(h.wake)
		h.wake = make(chan struct{})
	}
}

// waitsInAttempt reports whether the handler has a blocked wait and occupies a slot. Called with mu held.
func (h *history) waitsInAttempt() bool {
	return len(h.blocked) > 0 && !h.dropped && (h.kept == nil || !h.kept.suspended)
}

// checkIdle follows every change of the operations. Called with mu held.
func (h *history) checkIdle() {
	switch {
	case !h.waitsInAttempt():
	case h.busy > 0:
		h.idleAfter(busyDelay)
	case h.concurrent && h.sawFailure:
		h.idleAfter(failureDelay)
	case h.concurrent:
		h.idleAfter(branchDelay)
	default:
		h.idleAt = time.Time{}
		h.becomeIdle()
	}
}

// idleAfter calls becomeIdle unless something happens first. Called with mu held.
func (h *history) idleAfter(d time.Duration) {
	h.idleAt = time.Now().Add(d)
	if h.idleTimer != nil {
		h.idleTimer.Reset(d)
		return
	}
	h.idleTimer = time.AfterFunc(d, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.waitsInAttempt() && !time.Now().Before(h.idleAt) {
			h.becomeIdle()
		}
	})
}

// becomeIdle is called with mu held.
func (h *history) becomeIdle() {
	if h.kept == nil || h.busy > 0 {
		h.drop()
		return
	}
	select {
	case h.kept.idle <- struct{}{}:
	default:
	}
}
