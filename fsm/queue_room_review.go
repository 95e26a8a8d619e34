package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// A task that waits for room can come to meet an order (mayDeadlockOnCapacity): a queue is made ordered, or a workflow
// above it is moved or retried. Ticks then review all lines, and let such tasks continue (S35).

// reviewCapacityWaits begins a review if a workflow that was moved or retried runs in the turn of a key.
func (m *Machine) reviewCapacityWaits(t *Task) {
	if m.admission.waiting.Len() > 0 && (len(t.Steps().Calls) > 0 || t.Deferral() != nil) && m.mayDeadlockOnCapacity(t, "") {
		m.admission.beginReview()
	}
}

// continueCapacityReview continues a review within the entry's budget.
func (m *Machine) continueCapacityReview() {
	for m.budget > 0 && m.admission.review != nil {
		cursor := m.admission.review
		r := m.admission.requestFrom(capacityRequest{capacityLine: capacityLine{cursor.Queue, cursor.Depth}, task: cursor.Task})
		if r.task == 0 {
			m.admission.review = nil
			return
		}
		m.budget--
		m.admission.review = &fsmpb.RoomPlace{Queue: r.queue, Depth: r.depth, Task: r.task + 1}
		if t, _ := m.tasks.Get(r.task); m.isExemptFromCapacityWait(t) {
			m.endCapacityWait(t)
		}
	}
}

// isExemptFromCapacityWait reports whether a task with a deferral would now be let past the limit that it waits for.
func (m *Machine) isExemptFromCapacityWait(t *Task) bool {
	queue := t.Deferral().GetWhat().GetQueue()
	if t.Unfinished() {
		return queue != "" && len(t.Steps().Calls) == 0 && m.mayDeadlockOnCapacity(t, queue)
	}
	return m.mayDeadlockOnCapacity(t, queue)
}
