package fsm

import "github.com/taskraft/taskraft/fsm/fsmpb"

// A task that waits for room can come to meet an order (mayBlockRoom): a queue is made ordered, or a workflow
// above it is moved or retried. Ticks then review all lines, and let such tasks continue (S35).

// reviewRoomBelow begins a review if a workflow that was moved or retried runs in the turn of a key.
func (m *Machine) reviewRoomBelow(t *Task) {
	if m.admission.waiting.Len() > 0 && (len(t.Steps().Calls) > 0 || t.Deferral() != nil) && m.mayBlockRoom(t, "") {
		m.admission.beginReview()
	}
}

// continueRoomReview continues a review within the entry's budget.
func (m *Machine) continueRoomReview() {
	for m.budget > 0 && m.admission.review != nil {
		at := m.admission.review
		r := m.admission.requestFrom(roomRequest{roomLine: roomLine{at.Queue, at.Depth}, task: at.Task})
		if r.task == 0 {
			m.admission.review = nil
			return
		}
		m.budget--
		m.admission.review = &fsmpb.RoomPlace{Queue: r.queue, Depth: r.depth, Task: r.task + 1}
		if t, _ := m.tasks.Get(r.task); m.mustNotWait(t) {
			m.endWaitForRoom(t)
		}
	}
}

// mustNotWait reports whether a task with a deferral would now be let past the limit that it waits for.
func (m *Machine) mustNotWait(t *Task) bool {
	queue := t.Deferral().GetWhat().GetQueue()
	if t.Unfinished() {
		return queue != "" && len(t.Steps().Calls) == 0 && m.mayBlockRoom(t, queue)
	}
	return m.mayBlockRoom(t, queue)
}
