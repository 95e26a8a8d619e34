package worker

import (
	"slices"
	"time"
)

// slotWaitTimeout is how long an assignment may wait for a free slot before it is released. Some
// waiting is needed because a master can assign a task slightly before the slot is free on the
// worker. The attempt's timeout is already running, so the wait is also limited to a quarter of
// that timeout.
const slotWaitTimeout = 250 * time.Millisecond

// availableSlots returns how many attempts at the head of the queue have a slot, even if no
// goroutine has taken them yet. The caller must hold t.mu.
func (t *attemptTable) availableSlots(p *slotPool) int {
	if t.paused {
		return 0
	}
	return p.slots - p.busy
}

// enqueue queues an attempt in p. If no slot is available for it, enqueue sets a deadline for
// finding one. The caller must hold t.mu.
func (t *attemptTable) enqueue(p *slotPool, a *attempt, now time.Time) {
	if !a.task.Deadline.IsZero() && !a.task.Deadline.After(now) { // the attempt has already timed out
		t.finish(a, releaseReport(&a.task))
		return
	}
	if len(p.queue) >= t.availableSlots(p) {
		wait := slotWaitTimeout
		if !a.task.Deadline.IsZero() {
			wait = min(wait, a.task.Deadline.Sub(now)/4)
		}
		if t.slotDeadlines == nil {
			t.slotDeadlines = make(map[*attempt]time.Time)
		}
		t.slotDeadlines[a] = now.Add(wait)
		t.scheduleSlotWaitCheck(now.Add(wait), now)
	}
	p.queue = append(p.queue, a)
	t.recordSlotUse()
}

// scheduleSlotWaitCheck ensures that releaseExpiredWaiters runs no later than at. The caller must
// hold t.mu.
func (t *attemptTable) scheduleSlotWaitCheck(at, now time.Time) {
	switch {
	case !t.slotWaitTimerAt.IsZero() && !at.Before(t.slotWaitTimerAt):
		return
	case t.slotWaitTimer == nil:
		t.slotWaitTimer = time.AfterFunc(at.Sub(now), t.releaseExpiredWaiters)
	default:
		t.slotWaitTimer.Reset(at.Sub(now))
	}
	t.slotWaitTimerAt = at
}

// releaseExpiredWaiters releases the attempts that have waited too long for a slot. Their handlers
// were not called, so this uses no attempt.
func (t *attemptTable) releaseExpiredWaiters() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.slotWaitTimerAt = time.Time{}
	for _, p := range []*slotPool{&t.pool, &t.broadcastPool} {
		free := min(max(t.availableSlots(p), 0), len(p.queue))
		waiting := slices.DeleteFunc(p.queue[free:], func(a *attempt) bool {
			if until := t.slotDeadlines[a]; until.After(now) {
				t.scheduleSlotWaitCheck(until, now)
				return false
			}
			t.finish(a, releaseReport(&a.task))
			return true
		})
		p.queue = p.queue[:free+len(waiting)]
	}
}

// endSlotWait is called when an attempt gets a slot, and removes its entry from t.slotDeadlines. It
// returns true if the attempt had to wait for the slot, and its own timeout has expired meanwhile.
// The caller must hold t.mu.
func (t *attemptTable) endSlotWait(a *attempt) bool {
	if _, waited := t.slotDeadlines[a]; !waited {
		return false
	}
	delete(t.slotDeadlines, a)
	return !a.task.Deadline.IsZero() && !time.Now().Before(a.task.Deadline)
}
