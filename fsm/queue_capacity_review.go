package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// A task that already waits for queue capacity can later come to risk a deadlock with the tasks of
// an ordered queue (see mayDeadlockOnCapacity). This happens if a queue is made ordered, or if one
// of the task's ancestor workflows is retried or moved to another queue. Ticks then check every
// waiting task. Those at risk continue without the capacity, because a wait for capacity must
// eventually end (S35).

// maybeBeginDeadlockCheck must be called after the workflow t was retried or moved to another
// queue. If t or one of its ancestor workflows has a concurrency key in an ordered queue, the tasks
// that wait for queue capacity may now deadlock. In that case it makes ticks check all of them.
func (m *Machine) maybeBeginDeadlockCheck(t *Task) {
	if m.admission.capacityWaiters.Len() > 0 && (len(t.Steps().Calls) > 0 || t.Deferral() != nil) && m.mayDeadlockOnCapacity(t, "") {
		m.admission.beginDeadlockCheck()
	}
}

// continueDeadlockCheck examines further tasks that wait for queue capacity, within the entry's
// budget. It ends the wait of each task that risks a deadlock.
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
