package worker

import (
	"context"
	"errors"
	"time"
)

// drain releases the attempts that have not started, and makes the table release all future
// assignments.
func (t *attemptTable) drain() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.draining = true
	t.releaseQueued()
	t.announceSlotState()
}

// releaseQueued releases the attempts that are waiting for a slot. The caller must hold t.mu.
func (t *attemptTable) releaseQueued() {
	for _, p := range []*slotPool{&t.pool, &t.broadcastPool} {
		for _, a := range p.queue {
			t.finish(a, releaseReport(&a.task))
		}
		p.queue = nil
	}
}

// cancelRunning cancels the contexts of all running handlers.
func (t *attemptTable) cancelRunning(cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.held {
		if a.stage == stageRunning {
			a.ctx.cancelWith(cause)
		}
	}
}

// runningCount returns the number of attempts that have no report yet.
func (t *attemptTable) runningCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.active
}

// releaseLost releases the running attempts that the masters have taken from this worker. Their
// tasks do not wait for them.
func (t *attemptTable) releaseLost() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.held {
		if cause := a.ctx.cancelCause(); a.stage == stageRunning && errors.Is(cause, ErrLost) && cause != ErrSelfFenced {
			t.finish(a, releaseReport(&a.task))
		}
	}
}

// stopTimers stops the timers that would otherwise fire after the table is closed. The caller must
// hold t.mu.
func (t *attemptTable) stopTimers() {
	for _, timer := range []*time.Timer{t.slotWaitTimer, t.resumeTimer, t.repairs.timer} {
		if timer != nil {
			timer.Stop()
		}
	}
}

// closeAndNotify closes c, which signals a stage of the worker's shutdown, and makes the callers of
// waitUntil check their conditions again.
func (t *attemptTable) closeAndNotify(c chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(c)
	t.notifyWaiters()
}

// The following methods are conditions for waitUntil.

// isIdle reports that no handler is running or about to run.
func (t *attemptTable) isIdle() bool { return t.active == 0 && len(t.stuck) == 0 }

// isEmpty reports that the outcomes of all attempts have arrived.
func (t *attemptTable) isEmpty() bool { return len(t.held) == 0 }

// hasNoPendingReport reports that the outcomes of all finished attempts have arrived.
func (t *attemptTable) hasNoPendingReport() bool { return len(t.held) == t.active }

// canNoneSucceed reports that waiting for the running handlers would complete no task. A handler
// that is stuck after a timeout can still succeed, unless it has noticed the timeout.
func (t *attemptTable) canNoneSucceed() bool {
	return t.hasOnlyStuck(func(s stuckSlot) bool {
		return s.overdue || s.attempt.ctx.isObserved.Load() || s.attempt.stopCause() != ErrTimedOut
	})
}

// hasOnlyOverdue reports that all running attempts have been stuck for Config.ExitWhenStuck.
func (t *attemptTable) hasOnlyOverdue() bool {
	return t.hasOnlyStuck(func(s stuckSlot) bool { return s.overdue })
}

// hasOnlyStuck reports that every attempt without a report has a stuck slot that matches.
func (t *attemptTable) hasOnlyStuck(matches func(stuckSlot) bool) bool {
	count := 0
	for _, slot := range t.stuck {
		if slot.attempt.stage == stageRunning && matches(slot) {
			count++
		}
	}
	return t.active <= count
}

// waitUntil blocks until cond returns true or ctx is done, and reports whether cond was met. It
// calls cond with t.mu held.
func (t *attemptTable) waitUntil(ctx context.Context, cond func() bool) bool {
	for {
		t.mu.Lock()
		if cond() {
			t.mu.Unlock()
			return true
		}
		if t.changed == nil {
			t.changed = make(chan struct{})
		}
		changed := t.changed
		t.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// notifyWaiters makes the callers of waitUntil check their conditions again. The caller must hold
// t.mu.
func (t *attemptTable) notifyWaiters() {
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}
