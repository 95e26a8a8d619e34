package fsm

// wantedSlots returns how many worker slots the queue could use now: one for each running task, and
// one for each task that its limits allow to start immediately. It reads only counters that are
// maintained anyway.
//
// A rate limit that has no token now will have one soon, so it counts as one slot, and so does a
// handler's hold. Otherwise the queue would seem to need no workers between two tokens, and an
// autoscaler that follows this number would stop its last worker.
func (m *Machine) wantedSlots(q *queueState) int64 {
	beyondKindLimits, kindReason := q.countBeyondKindLimits(q.startableGroups(nil))
	start := min(q.startableCount-max(q.startableCountExcess, m.countThrottledTasks(q), beyondKindLimits), m.allowedStarts(q))
	held := m.queueHoldReason(q)
	isQueueThrottled := (held == HeldByRate || held == HeldByHandler) && q.startableCount > 0
	areKeysOrKindsThrottled := held != HeldByPause && (q.throttledKeyCount > 0 || kindReason != NotHeld) && q.runningCount() == 0
	if start == 0 && (isQueueThrottled || areKeysOrKindsThrottled) {
		start = 1
	}
	return int64(q.runningCount() + start)
}
