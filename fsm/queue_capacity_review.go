package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// A task that already waits for queue capacity can later come to risk a deadlock with the tasks of
// an ordered queue (see mayDeadlockOnCapacity). This happens if a queue is made ordered, or if a
// workflow above the task is moved or retried. Ticks then check every waiting task, and let those
// at risk continue without the capacity (S35).

// maybeBeginDeadlockCheck is called after the workflow t was moved or retried. If t or a workflow above
// it has a concurrency key in an ordered queue, it makes ticks check all tasks that wait for queue
// capacity for deadlocks.
func (m *Machine) maybeBeginDeadlockCheck(t *Task) {
	if m.admission.capacityWaiters.Len() > 0 && (len(t.Steps().Calls) > 0 || t.Deferral() != nil) && m.mayDeadlockOnCapacity(t, "") {
		m.admission.beginDeadlockCheck()
	}
}

// continueDeadlockCheck continues to check the tasks that wait for queue capacity for deadlocks,
// within the entry's budget. It ends the wait of each task that is at risk.
func (m *Machine) continueDeadlockCheck() {
	for m.workBudget > 0 && m.admission.deadlockCursor != nil {
		cursor := m.admission.deadlockCursor
		r := m.admission.firstRequestAtOrAfter(capacityRequest{capacityWaitListKey: capacityWaitListKey{cursor.Queue, cursor.Depth}, taskID: cursor.Task})
		if r.taskID == 0 {
			m.admission.deadlockCursor = nil
			return
		}
		m.workBudget--
		m.admission.deadlockCursor = &fsmpb.RoomPlace{Queue: r.queue, Depth: r.childDepth, Task: r.taskID + 1}
		if t, _ := m.tasks.Get(r.taskID); m.isExemptFromCapacityWait(t) {
			m.endCapacityWait(t)
		}
	}
}

// isExemptFromCapacityWait reports whether a task that waits for queue capacity may now exceed the
// limit instead, because waiting risks a deadlock.
func (m *Machine) isExemptFromCapacityWait(t *Task) bool {
	queue := t.Deferral().GetWhat().GetQueue()
	if t.Unfinished() {
		return queue != "" && len(t.Steps().Calls) == 0 && m.mayDeadlockOnCapacity(t, queue)
	}
	return m.mayDeadlockOnCapacity(t, queue)
}
