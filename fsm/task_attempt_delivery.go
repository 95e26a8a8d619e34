package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// An attempt begins when it is assigned, but its assignment can be delayed or lost on the way to
// the worker. From feature level 7 on, that costs the task neither time nor an attempt:
//   - An attempt that is sent again gets its whole timeout.
//   - An attempt that has timed out is Unconfirmed if its worker may never have received it. Unless
//     the worker reports on the attempt after all, it counts as a crash instead of a failure.
//
// Both rules are bounded, so that an assignment that can never arrive still ends as a Dead task.

// resendAttempt prepares a running attempt that its worker has not received for being sent again,
// and returns the task's new record. It restarts the timeout, but only once for each attempt.
func (m *Machine) resendAttempt(t *Task) *Task {
	wasExtended := t.Deadline > base.AddTime(t.StartedAt, t.Timeout)
	if wasExtended || !m.atLevel(feature.LostAssignments) {
		return t
	}
	return m.extendAttempt(m.queueStates[t.Queue], t, base.AddTime(m.now, t.Timeout))
}

// markUnconfirmed notes that the worker may never have received t's attempt, and returns the task's
// new record. It has no effect unless the attempt is Stopping after a timeout.
func (m *Machine) markUnconfirmed(old *Task) *Task {
	if old.StopCause != CauseTimedOut || !m.atLevel(feature.LostAssignments) {
		return old
	}
	t := *old
	t.EditAttempt().Unconfirmed = true
	m.put(m.queueStates[t.Queue], old, &t)
	return &t
}

// noteUndeliveredAttempts handles the attempts that an UpdateSession command lists as unconfirmed
// or unreceived. It ignores those that the session does not hold.
func (m *Machine) noteUndeliveredAttempts(s *sessionState, c *fsmpb.UpdateSession) {
	for _, fence := range c.GetUnconfirmed() {
		if id, ok := s.taskIDByFence.Get(fence); ok {
			t, _ := m.tasks.Get(id)
			m.markUnconfirmed(t)
		}
	}
	for _, fence := range c.GetUnreceived() {
		if id, ok := s.taskIDByFence.Get(fence); ok {
			t, _ := m.tasks.Get(id)
			m.takeBackAttempt(m.queueStates[t.Queue], t)
		}
	}
}
