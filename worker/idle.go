package worker

import (
	"context"
	"runtime"
	"time"
)

// A wait blocks until its handler is idle, which means that all of its operations are waits. The handler is then kept
// (kept.go) or dropped (drop.go).

const (
	// branchIdleDelay lets the other goroutines of a handler reach their next operation.
	branchIdleDelay = time.Millisecond
	// failureIdleDelay lets a goroutine return a failure before an ErrParked can take its place in an errgroup.
	failureIdleDelay = 50 * time.Millisecond
	// busyIdleDelay is how long waits block beside a step that does not end. It may need a lock that one of them holds.
	busyIdleDelay = 10 * time.Second
)

// operation is a call of a handler that needs a valid attempt. It is guarded by history.mu.
type operation struct {
	history      *history
	watch        *contextWatch
	outer        *operation // the step that it is a part of
	blockedCount int        // blocked operations: itself, and those inside it
	hasWaited    bool       // it has had such an operation
	running      bool       // it is a step whose function was called
	ended        bool
}

type operationKey struct{}

func operationFrom(ctx context.Context) *operation {
	op, _ := ctx.Value(operationKey{}).(*operation)
	return op
}

// activityState is the part of a history that tells when its handler is idle. It is guarded by history.mu.
type activityState struct {
	concurrent bool // the handler is known to have other goroutines
	nestedWait bool // it has waited inside a step, which only a replay continues
	sawFailure bool // it has got one in this attempt

	busyCount    int // operations that are not blocked
	blocked      map[*operation]bool
	wakeup       chan struct{} // closed to unblock them
	firstBlocked time.Time
	lastActive   time.Time // when an operation last began or ended
	idleAt       time.Time
	idleTimer    *time.Timer
}

// beginOperation waits for an attempt if the task is suspended. The caller must call end.
func (h *history) beginOperation(ctx context.Context) *operation {
	op := &operation{history: h, watch: contextWatchFrom(ctx), outer: operationFrom(ctx)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if op.outer == nil && h.busyCount+len(h.blocked) > 0 {
		h.concurrent = true
	}
	h.busyCount++
	h.lastActive = time.Now()
	h.kept.awaitAttempt()
	h.checkIdle()
	return op
}

// innerContext returns the context for the operations inside op.
func (op *operation) innerContext(ctx context.Context) context.Context {
	return &operationContext{Context: ctx, op: op}
}

func (op *operation) end() {
	h := op.history
	h.mu.Lock()
	defer h.mu.Unlock()
	op.ended = true
	op.watch.uses.Store(0)
	h.lastActive = time.Now()
	if op.blockedCount == 0 {
		h.busyCount--
	}
	h.checkIdle()
}

// addBlocked adds 1 or -1 to the waits of op and of the steps around it. Called with mu held.
func (op *operation) addBlocked(delta int) {
	for ; op != nil; op = op.outer {
		wasBusy := op.blockedCount == 0
		op.blockedCount += delta
		op.hasWaited = true
		if !op.ended && (wasBusy || op.blockedCount == 0) {
			op.history.busyCount -= delta
		}
	}
}

// block returns when a wait should look at the history and at its context again. Called with mu held.
func (op *operation) block(ctx context.Context, caller goroutineID) {
	h := op.history
	h.concurrent = h.concurrent || caller != rootGoroutine
	h.nestedWait = h.nestedWait || op.outer != nil
	if h.wakeup == nil {
		h.wakeup = make(chan struct{})
		h.firstBlocked = time.Now()
	}
	wake, handlerCtx, cancelled := h.wakeup, handlerContext(ctx), ctx.Done()
	if ctx.Err() == context.DeadlineExceeded { // see observeDeadline
		cancelled = nil
	}
	if !h.concurrent {
		h.mu.Unlock()
		runtime.Gosched() // to a goroutine that the handler has just started
		h.mu.Lock()
	}
	mapPut(&h.blocked, op, true)
	op.addBlocked(1)
	h.checkIdle()
	h.mu.Unlock()
	select {
	case <-wake:
	case <-cancelled:
	case <-handlerCtx.Done():
	}
	h.mu.Lock()
	op.unblock()
}

// unblock is called with mu held.
func (op *operation) unblock() {
	if op.history.blocked[op] {
		delete(op.history.blocked, op)
		op.addBlocked(-1)
	}
}

// wakeAll is called with mu held.
func (h *history) wakeAll() {
	for op := range h.blocked {
		op.unblock()
	}
	if h.wakeup != nil {
		close(h.wakeup)
		h.wakeup = make(chan struct{})
	}
}

// isBlockedInSlot reports whether the handler has a blocked wait and occupies a slot. Called with mu held.
func (h *history) isBlockedInSlot() bool {
	return len(h.blocked) > 0 && !h.dropped && (h.kept == nil || !h.kept.suspended)
}

// checkIdle follows every change of the operations. Called with mu held.
func (h *history) checkIdle() {
	switch {
	case !h.isBlockedInSlot():
	case h.busyCount > 0:
		h.scheduleIdle(busyIdleDelay)
	case h.concurrent && h.sawFailure:
		h.scheduleIdle(failureIdleDelay)
	case h.concurrent:
		h.scheduleIdle(branchIdleDelay)
	default:
		h.idleAt = time.Time{}
		h.becomeIdle()
	}
}

// scheduleIdle calls becomeIdle unless something happens first. Called with mu held.
func (h *history) scheduleIdle(d time.Duration) {
	h.idleAt = time.Now().Add(d)
	if h.idleTimer != nil {
		h.idleTimer.Reset(d)
		return
	}
	h.idleTimer = time.AfterFunc(d, func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.isBlockedInSlot() && !time.Now().Before(h.idleAt) {
			h.becomeIdle()
		}
	})
}

// becomeIdle is called with mu held.
func (h *history) becomeIdle() {
	if h.kept == nil || h.busyCount > 0 {
		h.drop()
		return
	}
	select {
	case h.kept.idle <- struct{}{}:
	default:
	}
}
