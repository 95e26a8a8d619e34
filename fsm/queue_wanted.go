package fsm

// wantedSlots returns how many slots of workers the queue could use now: one for each task that runs, and
// one for each that its limits let start at once. It reads counters that are kept anyway.
//
// A rate limit without a token now has one soon. Without a slot for it a queue would seem to want
// nothing between two tokens, and whoever scales by this number would end its last worker.
func (m *Machine) wantedSlots(q *queueState) int64 {
	start := min(q.eligible-q.surplus, q.eligible-m.countHeldTasks(q), m.allowedStarts(q))
	held := m.queueHoldReason(q)
	if start == 0 && (held == HeldByRate && q.eligible > 0 || held != HeldByPause && q.throttledKeyCount > 0 && q.runningCount() == 0) {
		start = 1
	}
	return int64(q.runningCount() + start)
}
