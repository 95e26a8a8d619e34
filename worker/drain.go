package worker

import (
	"context"
	"time"
)

// drain hands back what has not begun, now and from now on.
func (t *attemptTable) drain() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.draining = true
	t.releaseQueued()
	t.announceSlotState()
}

// releaseQueued hands back what has not begun. Called with mu held.
func (t *attemptTable) releaseQueued() {
	for _, p := range []*slotPool{&t.pool, &t.broadcastPool} {
		for _, a := range p.queue {
			t.finish(a, releaseReport(&a.task))
		}
		p.queue = nil
	}
}

// cancelRunning ends the contexts of all running handlers.
func (t *attemptTable) cancelRunning(cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, a := range t.held {
		if a.stage == stageRunning {
			a.ctx.cancelWith(cause)
		}
	}
}

// releaseRunning hands back what still runs and returns how many there were.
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

// stopTimers ends what would act on a closed table. Called with mu held.
func (t *attemptTable) stopTimers() {
	for _, timer := range []*time.Timer{t.slotWaitTimer, t.resumeTimer, t.repairs.timer} {
		if timer != nil {
			timer.Stop()
		}
	}
}

// closeAndNotify closes a channel by which the worker leaves, and has all who wait look at it.
func (t *attemptTable) closeAndNotify(c chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(c)
	t.notifyWaiters()
}

// isIdle, hasOnlyStuck and settled are conditions for wait.
func (t *attemptTable) isIdle() bool       { return t.active == 0 }
func (t *attemptTable) hasOnlyStuck() bool { return t.active <= len(t.stuck) }
func (t *attemptTable) isEmpty() bool      { return len(t.held) == 0 }

// waitUntil waits until cond, which is called with mu held, is true, or ctx ends.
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

func (t *attemptTable) notifyWaiters() {
	if t.changed != nil {
		close(t.changed)
		t.changed = nil
	}
}
