package fsm

import "github.com/taskraft/taskraft/fsm/feature"

// closeSession closes a session at its worker's request, or because its heartbeats have stopped.
func (m *Machine) closeSession(id uint64, cause Cause) Result {
	s := m.sessions.statesByID[id]
	if s == nil {
		return Result{Outcome: NoSession}
	}
	if m.isForeignWorker(s.rec.Worker) {
		return Result{Outcome: OtherToken}
	}
	if cause == CauseExpired && s.rec.Draining && m.atLevel(feature.TaskMatching) {
		cause = CauseLeft
	}
	m.markSessionClosed(s, cause)
	m.requeueTasksOfClosedSession(s, m.workBudget)
	return Result{Outcome: Accepted}
}

// removeSession closes a session, and returns all of its tasks to their queues at once. It ignores
// the log entry's work budget, because a worker must never have two sessions. A session can hold
// more than MaxSlots tasks, because a task from a broadcast uses an extra slot.
func (m *Machine) removeSession(s *sessionState, cause Cause) {
	m.markSessionClosed(s, cause)
	n := MaxSlots
	if m.atLevel(feature.FullTakeovers) {
		n = s.taskIDByFence.Len()
	}
	m.requeueTasksOfClosedSession(s, n)
}

// markSessionClosed marks a session as closed, so that it gets no more tasks. Its tasks are then
// returned by requeueTasksOfClosedSession. If the session is already closed, it keeps the first cause.
func (m *Machine) markSessionClosed(s *sessionState, cause Cause) {
	if s.rec.Ending != CauseNone {
		return
	}
	m.cancelSessionReservations(s)
	before := s.rec.Session
	m.sessions.edit(s).Ending = cause
	m.sessions.closedSessionsWithTasks.Set(s.rec.ID, s)
	if cause == CauseClosed && s.rec.Push != "" {
		m.removePushAddressesOfWorker(s.rec.Worker, false)
	}
	m.emit(Event{Kind: SessionClosed, Cause: cause, Session: s.rec.ID, Name: s.rec.Worker})
	m.updateDeclarations(s, &before)
}

// requeueTasksOfClosedSession returns at most n tasks of a closed session to their queues, in fence order, and
// removes the session if none remains. Ticks return the rest.
func (m *Machine) requeueTasksOfClosedSession(s *sessionState, n int) {
	for i, id := range s.taskIDByFence.Tasks() {
		if i >= n {
			return
		}
		t, _ := m.tasks.Get(id)
		m.loseAttempt(m.queueStates[t.Queue], t, s.rec.Ending)
	}
	m.sessions.closedSessionsWithTasks.Delete(s.rec.ID)
	m.addSessionQueueRefs(s.rec.Queues, -1)
	m.sessions.records.Delete(s.rec.ID)
	delete(m.sessions.statesByID, s.rec.ID)
	m.updateWorker(m.sessions.workerStates[s.rec.Worker], func(w *workerState, rec *workerRecord) {
		w.session, rec.seenAt = nil, m.now
	})
}

// cancelSessionReservations ends both ways in which a session can be saved for a particular task.
// The session is no longer emptied for a task that must run alone, and no longer keeps resources
// free for a task that needs more than are free.
func (m *Machine) cancelSessionReservations(s *sessionState) {
	m.sessions.setClearingForSoloTask(s, false)
	m.setReservation(s, reservationSetting{})
}
