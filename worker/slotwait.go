package worker

import (
	"slices"
	"time"
)

// slotWaitTimeout is how long an assignment waits for a slot: a master may be a moment
// ahead. Its time limit runs meanwhile, so it never waits for more than a quarter of
// that.
const slotWaitTimeout = 250 * time.Millisecond

// availableSlots is how many of the queued attempts have a slot, though its goroutine may not
// have taken them yet. Called with mu held.
func (t *attemptTable) availableSlots(p *slotPool) int {
	if t.paused {
		return 0
	}
	return p.slots - p.busy
}

// enqueue gives an attempt a slot, or a while to find one. Called with mu held.
func (t *attemptTable) enqueue(p *slotPool, a *attempt, now time.Time) {
	if !a.task.Deadline.IsZero() && !a.task.Deadline.After(now) { // it came too late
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

// scheduleSlotWaitCheck has releaseExpiredWaiters called at the given time, or earlier. Called with mu held.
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

// releaseExpiredWaiters hands back the assignments that have waited long enough for a slot. No
// attempt is counted: their handlers were not called.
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

// endSlotWait ends the wait of an attempt that gets a slot. It reports whether the wait
// took its whole time limit. Called with mu held.
func (t *attemptTable) endSlotWait(a *attempt) bool {
	if _, waited := t.slotDeadlines[a]; !waited {
		return false
	}
	delete(t.slotDeadlines, a)
	return !a.task.Deadline.IsZero() && !time.Now().Before(a.task.Deadline)
}
