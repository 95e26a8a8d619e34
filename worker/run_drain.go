package worker

import (
	"context"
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

// releaseRunning releases the attempts whose handlers are still running, and returns their number.
func (t *attemptTable) releaseRunning() (n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.held {
		if a.stage == stageRunning {
			t.finish(a, releaseReport(&a.task))
			n++
		}
	}
	return n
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

// isIdle, hasOnlyStuck and isEmpty are conditions for waitUntil. They report, respectively, that no
// attempt is queued or running, that only stuck handlers are running, and that the outcomes of all
// attempts have arrived.
func (t *attemptTable) isIdle() bool       { return t.active == 0 }
func (t *attemptTable) hasOnlyStuck() bool { return t.active <= len(t.stuck) }
func (t *attemptTable) isEmpty() bool      { return len(t.held) == 0 }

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
