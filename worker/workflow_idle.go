package worker

import (
	"context"
	"runtime"
	"time"
)

// A wait blocks until its handler is idle, which means that no step is running and every wait in
// progress is blocked. The task is then suspended in one of two ways. Either the handler is kept
// alive (workflow_kept.go), or it is dropped, which makes its waits return ErrParked
// (workflow_drop.go).

const (
	// concurrentIdleDelay is how long the waits of a handler with several goroutines block before
	// the handler counts as idle. It gives the other goroutines time to reach their next step or
	// wait.
	concurrentIdleDelay = time.Millisecond
	// failureIdleDelay is how long the waits of a handler with several goroutines block if the
	// handler has received a failure. It gives a goroutine time to return that failure to an
	// errgroup before another goroutine returns ErrParked, because the group keeps only its first
	// error.
	failureIdleDelay = 50 * time.Millisecond
	// runningStepIdleDelay is how long waits block while a step is still running. The limit breaks a
	// deadlock in which the step needs a lock that a waiting goroutine holds.
	runningStepIdleDelay = 10 * time.Second
)

// operation is a call by a handler that needs a valid attempt, such as a step or a wait. It is
// guarded by history.mu.
type operation struct {
	history      *history
	watch        *contextWatch
	outer        *operation // the enclosing step, if any
	blockedCount int        // number of blocked waits, counting this one and those nested in it
	hasWaited    bool       // this step or wait, or one nested in it, has blocked
	running      bool       // the operation is a step whose function was called
	ended        bool
}

type operationKey struct{}

// operationFrom returns the innermost operation that ctx belongs to, or nil.
func operationFrom(ctx context.Context) *operation {
	op, _ := ctx.Value(operationKey{}).(*operation)
	return op
}

// activityState is the part of a history that detects when its handler is idle. It is guarded by
// history.mu.
type activityState struct {
	concurrent bool // the handler is known to have other goroutines
	nestedWait bool // the handler has waited inside a step, so only a replay can continue it
	sawFailure bool // the handler has received a recorded failure in this attempt

	busyCount      int // number of steps and waits in progress that are not blocked
	blocked        map[*operation]bool
	wakeup         chan struct{} // closed to wake the blocked operations
	firstBlockTime time.Time
	lastActive     time.Time // when an operation last started or finished
	idleAt         time.Time
	idleTimer      *time.Timer
}

// beginOperation records that the handler is starting a step, a wait or another call that needs a
// valid attempt. If the handler is alive but its task is suspended, beginOperation blocks until the
// handler gets a new attempt or the worker gives it up. The caller must call end on the result.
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

// innerContext returns the context for operations that are nested in op.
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

// addBlocked adds delta, which is 1 or -1, to the blockedCount of op and of its enclosing steps.
// The caller must hold history.mu.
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

// block blocks a wait until the history or ctx may have changed. The caller must hold history.mu,
// which block releases while it waits.
func (op *operation) block(ctx context.Context, caller goroutineID) {
	h := op.history
	h.concurrent = h.concurrent || caller != rootGoroutine
	h.nestedWait = h.nestedWait || op.outer != nil
	if h.wakeup == nil {
		h.wakeup = make(chan struct{})
	}
	if h.firstBlockTime.IsZero() {
		h.firstBlockTime = time.Now()
	}
	wake := h.wakeup
	handlerCtx := handlerContext(ctx)
	cancelled := ctx.Done()
	// Ignore an expired deadline, which cannot finish a durable wait because it starts anew in
	// every replay. See handleContextDeadline.
	if ctx.Err() == context.DeadlineExceeded {
		cancelled = nil
	}
	if !h.concurrent {
		h.mu.Unlock()
		runtime.Gosched() // yield to any goroutine that the handler has just started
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

// unblock marks op as no longer blocked. The caller must hold history.mu.
func (op *operation) unblock() {
	if op.history.blocked[op] {
		delete(op.history.blocked, op)
		op.addBlocked(-1)
	}
}

// wakeAll wakes all blocked operations. The caller must hold h.mu.
func (h *history) wakeAll() {
	for op := range h.blocked {
		op.unblock()
	}
	if h.wakeup != nil {
		close(h.wakeup)
		h.wakeup = make(chan struct{})
	}
	if h.isScheduled() {
		h.scheduler.updatePositions()
	}
}

// isBlockedInSlot reports whether the handler is blocked in a wait while it occupies a slot. It
// returns false once the handler's waits have started to return ErrParked. The caller must hold
// h.mu.
func (h *history) isBlockedInSlot() bool {
	blocked := len(h.blocked) > 0 || (h.isScheduled() && h.scheduler.idle)
	return blocked && !h.dropped && (h.kept == nil || !h.kept.suspended)
}

// checkIdle decides when a handler that is blocked in a wait counts as idle, so that its task can
// be suspended. That is either immediately or after a delay. It must be called whenever a step or a
// wait starts, blocks or finishes. The caller must hold h.mu.
func (h *history) checkIdle() {
	switch {
	case h.isScheduled():
		h.scheduler.dispatch()
	case !h.isBlockedInSlot():
	case h.busyCount > 0:
		h.scheduleIdle(runningStepIdleDelay)
	case h.concurrent && h.sawFailure:
		h.scheduleIdle(failureIdleDelay)
	case h.concurrent:
		h.scheduleIdle(concurrentIdleDelay)
	default:
		h.idleAt = time.Time{}
		h.becomeIdle()
	}
}

// scheduleIdle calls becomeIdle after d, if the handler is still blocked then. Calling scheduleIdle
// again replaces the earlier schedule. The caller must hold h.mu.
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

// becomeIdle begins to suspend the task. If the handler can stay alive during the suspension and no
// step is running, becomeIdle notifies its keptHandler. Otherwise it makes the handler's waits
// return ErrParked. The caller must hold h.mu.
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
