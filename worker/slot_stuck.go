package worker

import (
	"slices"
	"time"
)

const (
	// stuckThreshold is how long a handler has to return after its attempt was aborted. If it takes
	// longer, the worker reports its slot as stuck. Without that report, the masters give the slot
	// to the next task after 10 s.
	stuckThreshold = time.Second
	// stuckLogThreshold is how long after an abort the worker logs a warning if the handler has not
	// returned. It is longer than a handler normally needs to clean up or to stop a subprocess.
	stuckLogThreshold = 10 * time.Second
)

// stuckSlot is a slot whose handler has not returned although its attempt was aborted.
type stuckSlot struct {
	attempt *attempt
	since   time.Time // when the attempt was aborted
	// broadcast is set if the slot belongs to attemptTable.broadcastPool. Such a slot is not
	// reported to the masters.
	broadcast bool
	logged    bool
	overdue   bool // the handler has been stuck for Config.ExitWhenStuck
}

// watchForStuck schedules one check of whether the handler of an aborted attempt has returned. The
// caller must hold t.mu.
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
	t.markStuck(a, since)
}

// markStuck adds the attempt's slot to t.stuck. The caller must hold t.mu.
func (t *attemptTable) markStuck(a *attempt, since time.Time) {
	a.stuck = true
	t.stuck = append(t.stuck, stuckSlot{attempt: a, since: since, broadcast: a.task.Broadcast != 0})
	t.onStuckChange(a, 1)
	time.AfterFunc(stuckLogThreshold-stuckThreshold, func() { t.logStuck(a, since) })
}

// logStuck logs a warning if the handler still has not returned.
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

// stuckIndex returns the attempt's index in t.stuck, or -1. The caller must hold t.mu.
func (t *attemptTable) stuckIndex(a *attempt) int {
	return slices.IndexFunc(t.stuck, func(s stuckSlot) bool { return s.attempt == a })
}

// clearStuck removes the slot of a handler that has finally returned from t.stuck. The caller must
// hold t.mu, which clearStuck releases while it logs.
func (t *attemptTable) clearStuck(a *attempt) {
	i := t.stuckIndex(a)
	slot := t.stuck[i]
	t.stuck = slices.Delete(t.stuck, i, i+1)
	t.onStuckChange(a, -1)
	if slot.logged {
		t.mu.Unlock()
		defer t.mu.Lock()
		t.log.Info("stuck handler has returned", "worker", t.worker, "task", a.task.ID,
			"attempt", a.task.Attempt, "kind", a.task.Kind, "dur", time.Since(slot.since))
	}
}

// onStuckChange is called when the slot of an attempt has become stuck (delta 1) or has been freed
// (delta -1). If it is the extra slot for broadcast tasks, another slot takes its place, so that a
// hung handler does not block later broadcasts. Any other slot stays occupied, and the masters are
// told. The caller must hold t.mu.
func (t *attemptTable) onStuckChange(a *attempt, delta int) {
	if a.task.Broadcast != 0 {
		t.broadcastPool.slots += delta
		t.wakeOne(&t.broadcastPool)
	} else {
		t.stuckSlotChanges++
	}
	t.announceSlotState()
}

// stuckFences returns the fencing tokens of the aborted attempts whose handlers have not returned
// in time. It omits broadcast tasks, which run in an extra slot that is not reported to the
// masters.
func (t *attemptTable) stuckFences() (fences []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.stuck {
		if !s.broadcast {
			fences = append(fences, s.attempt.task.Fence)
		}
	}
	return fences
}
