package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// To ask is to send a signal, and to wait for the answer to its request id (task_values.go). The workflow may have
// answered and finished before a caller repeats its request, which must then not reach or start another one (S55).

// AskedTasks is how many finished tasks of a unique key are searched for a repeated request.
const AskedTasks = 8

// maySend returns the test of whether the caller may send a signal to a task. To ask, it must also read the task.
func (m *Machine) maySend(c *fsmpb.Signal) func(*Task) bool {
	if !c.GetAsk() {
		return m.callerSignals
	}
	return func(t *Task) bool {
		reads := m.callerMay(rights.Read, t.Queue) || t.Maker == m.maker()
		return reads && m.callerSignals(t)
	}
}

// askedBefore returns the task that has received a request by unique key, or else recipient.
func (m *Machine) askedBefore(c *fsmpb.Signal, recipient uint64, permitted func(*Task) bool) uint64 {
	if t := m.tasks.Head(recipient); t != nil && hasSignal(t.Steps(), c.GetName(), c.GetRequestId()) {
		return recipient
	}
	searched := 0
	for t := range m.finishedWithKey(c.GetUniqueKey()) {
		if permitted(t) && hasSignal(t.Steps(), c.GetName(), c.GetRequestId()) {
			return t.ID
		}
		searched++
		if searched == AskedTasks {
			break
		}
	}
	return recipient
}

// HasReceived reports whether a task has got the signal with this name and request id, also before a restart.
func HasReceived(t *Task, name, requestID string) bool { return hasSignal(t.Steps(), name, requestID) }
