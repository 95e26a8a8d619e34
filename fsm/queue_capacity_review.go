package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// A task that already waits for capacity can later risk a deadlock with the order of a key (see
// mayDeadlockOnCapacity). This happens if a queue is made ordered, or if a workflow above the task
// is moved or retried. Ticks then review all lines, and let such tasks continue (S35).

// reviewCapacityWaits starts a review if the workflow t, which was moved or retried, runs in the
// turn of an ordered key.
func (m *Machine) reviewCapacityWaits(t *Task) {
	if m.admission.waiting.Len() > 0 && (len(t.Steps().Calls) > 0 || t.Deferral() != nil) && m.mayDeadlockOnCapacity(t, "") {
		m.admission.beginDeadlockCheck()
	}
}

// continueCapacityReview continues a review within the entry's budget.
func (m *Machine) continueCapacityReview() {
	for m.budget > 0 && m.admission.deadlockCursor != nil {
		cursor := m.admission.deadlockCursor
		r := m.admission.requestFrom(capacityRequest{capacityLine: capacityLine{cursor.Queue, cursor.Depth}, task: cursor.Task})
		if r.task == 0 {
			m.admission.deadlockCursor = nil
			return
		}
		m.budget--
		m.admission.deadlockCursor = &fsmpb.RoomPlace{Queue: r.queue, Depth: r.childDepth, Task: r.task + 1}
		if t, _ := m.tasks.Get(r.task); m.isExemptFromCapacityWait(t) {
			m.endCapacityWait(t)
		}
	}
}

// isExemptFromCapacityWait reports whether a task with a deferral would now be allowed to exceed
// the limit that it waits for.
func (m *Machine) isExemptFromCapacityWait(t *Task) bool {
	queue := t.Deferral().GetWhat().GetQueue()
	if t.Unfinished() {
		return queue != "" && len(t.Steps().Calls) == 0 && m.mayDeadlockOnCapacity(t, queue)
	}
	return m.mayDeadlockOnCapacity(t, queue)
}
