package worker

import (
	"slices"
	"time"
)

const (
	// stuckThreshold is how long a handler may go on when its fence is void until its slot is
	// reported. Masters give the slot to the next task after 10 s, unless they know.
	stuckThreshold = time.Second
	// stuckLogThreshold is longer than a handler takes that cleans up, or ends a program.
	stuckLogThreshold = 10 * time.Second
)

// stuckSlot is a slot whose handler does not return though its fence is void.
type stuckSlot struct {
	fence     uint64
	since     time.Time // when the fence was found to be void
	broadcast bool      // of a broadcast: the masters are not told
	logged    bool
}

// watchForStuck finds out whether the handler of a void attempt returns. Called with mu held.
func (t *attemptTable) watchForStuck(a *attempt) {
	if !a.stuckCheckScheduled {
		a.stuckCheckScheduled = true
		since := time.Now()
		time.AfterFunc(stuckThreshold, func() { t.checkStuck(a, since) })
	}
}

// checkStuck reports the attempt's slot as stuck if its handler still runs.
func (t *attemptTable) checkStuck(a *attempt, since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a.stage != stageRunning || t.closed {
		return
	}
	a.stuck.Store(true)
	t.stuck = append(t.stuck, stuckSlot{fence: a.task.Fence, since: since, broadcast: a.task.Broadcast != 0})
	t.onStuckChange(a, 1)
	time.AfterFunc(stuckLogThreshold-stuckThreshold, func() { t.logStuck(a, since) })
}

// logStuck logs a handler that still has not returned.
func (t *attemptTable) logStuck(a *attempt, since time.Time) {
	t.mu.Lock()
	i := t.stuckIndex(a)
	if i >= 0 {
		t.stuck[i].logged = true
	}
	closed := t.closed
	t.mu.Unlock()
	if i >= 0 && !closed {
		t.log.Warn("handler has not returned and still occupies its slot", "worker", t.worker, "task", a.task.ID,
			"attempt", a.task.Attempt, "kind", a.task.Kind, "dur", time.Since(since), "err", a.ctx.cancelCause())
	}
}

// stuckIndex returns the attempt's place in t.stuck, or -1. Called with mu held.
func (t *attemptTable) stuckIndex(a *attempt) int {
	return slices.IndexFunc(t.stuck, func(s stuckSlot) bool { return s.fence == a.task.Fence })
}

// clearStuck frees the slot of a handler that has returned.
func (t *attemptTable) clearStuck(a *attempt) {
	t.mu.Lock()
	i := t.stuckIndex(a)
	slot := t.stuck[i]
	t.stuck = slices.Delete(t.stuck, i, i+1)
	t.onStuckChange(a, -1)
	t.mu.Unlock()
	if slot.logged {
		t.log.Info("stuck handler has returned", "worker", t.worker, "task", a.task.ID,
			"attempt", a.task.Attempt, "kind", a.task.Kind, "dur", time.Since(slot.since))
	}
}

// onStuckChange follows a change of t.stuck by n. The slot for broadcasts is replaced, so
// that a hung handler does not keep later broadcasts from this worker; other slots stay
// taken, and the masters learn it. Called with mu held.
func (t *attemptTable) onStuckChange(a *attempt, delta int) {
	if a.task.Broadcast != 0 {
		t.broadcastPool.slots += delta
		t.wakeOne(&t.broadcastPool)
	} else {
		t.stuckChanges++
	}
	t.announceSlotState()
}

// stuckFences lists the slots that are stuck, by their fences.
func (t *attemptTable) stuckFences() (fences []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.stuck {
		if !s.broadcast {
			fences = append(fences, s.fence)
		}
	}
	return fences
}
