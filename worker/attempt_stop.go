package worker

import (
	"cmp"
	"time"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The worker supervises a handler that goes on after a timeout or a cancellation, and the masters
// hold back the task's retry meanwhile. The worker has two duties in return. It reports a handler
// that hangs, and it reports a success only if the handler cannot have cut its work short.

// The limits of the time that a handler has to return after it was told to stop.
const (
	minHangTimeout = 10 * time.Second
	maxHangTimeout = time.Hour
)

// stopCause returns why the handler was told to stop, or nil if it was not. Call it before the
// attempt's context is released.
func (a *attempt) stopCause() error {
	if cause := a.ctx.cancelCause(); cause != nil || !a.hasTimedOut() {
		return cause
	}
	return ErrTimedOut
}

// checkSuccess is called when the handler has returned no error. It returns the cause of a stop that
// the handler may have noticed, because its work may then be incomplete.
func (a *attempt) checkSuccess() error {
	if a.ctx.isObserved.Load() || a.usedByKeptHandler { // a kept handler has a context of its own
		return a.stopCause()
	}
	a.hasSucceeded.Store(true)
	return nil
}

// withoutObserving calls f, in which the worker itself uses the handler's context before the
// handler does.
func (a *attempt) withoutObserving(f func()) {
	wasObserved := a.ctx.isObserved.Load()
	f()
	a.ctx.isObserved.Store(wasObserved)
}

// hangTimeout returns how long a handler that is told to stop now may go on before it counts as
// hung. The worker cannot see whether a goroutine makes progress, so the handler gets as long again
// as it has run, unless its queue has a stop grace.
func (a *attempt) hangTimeout() time.Duration {
	var elapsed time.Duration
	if a.timeout > 0 {
		elapsed = a.timeout - time.Until(a.task.Deadline)
	}
	return cmp.Or(a.stopGrace, min(max(elapsed, minHangTimeout), maxHangTimeout))
}

// watchForHang fails an aborted attempt if its handler does not return in time, so that the retry
// can start. The handler keeps its slot. The caller must hold t.mu.
func (t *attemptTable) watchForHang(a *attempt, cause error) {
	if a.hangTimer != nil {
		return
	}
	a.hangTimer = time.AfterFunc(a.hangTimeout(), func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		switch {
		case a.stage != stageRunning || t.closed:
		case cause == ErrCancelled && a.sagaSteps.Load() > 0 && !a.hasTimedOut(): // no compensation may overtake the step
			a.hangTimer.Reset(minHangTimeout)
		case a.awaitedCalls.Load() > 0:
			a.hangTimer.Reset(minHangTimeout)
		default:
			failure := &taskraftv1.Failure{Task: a.task.ID, Fence: a.task.Fence, Error: cause.Error() + ", and its handler has not returned"}
			t.finish(a, report{fail: failure})
		}
	})
}
