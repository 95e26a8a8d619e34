package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// To ask is to send a signal, and to wait for the answer to its request id (task_values.go). The workflow may have
// answered, finished and left the table before a caller repeats its request, which must then not reach or start another
// one (S55). So a request by unique key is an idempotency key, like that of a submit (task_requests.go).

// signalPermission returns the test of whether the caller may send a signal to a task. To ask, it must also read the task.
func (m *Machine) signalPermission(c *fsmpb.Signal) func(*Task) bool {
	if !c.GetAsk() {
		return m.callerMaySignal
	}
	return func(t *Task) bool {
		reads := m.callerMay(rights.Read, t.Queue) || t.Maker == m.callerToken()
		return reads && m.callerMaySignal(t)
	}
}

// askKey returns the idempotency key of a request by unique key, or "" for any other signal. It begins with a
// control character, which that of a submit cannot have.
func askKey(c *fsmpb.Signal) string {
	if !c.GetAsk() || c.GetUniqueKey() == "" || c.GetRequestId() == "" {
		return ""
	}
	return "\x01" + signalReceipt(c.GetUniqueKey()+"\x00"+c.GetName(), c.GetRequestId())
}

// findDeliveredAsk returns the idempotency key of a request that was delivered, or nil. Its task's record may be removed.
func (m *Machine) findDeliveredAsk(c *fsmpb.Signal) *requestRecord {
	key := askKey(c)
	if key == "" {
		return nil
	}
	return m.requests.get(key)
}

// repeatAskOfRemovedTask repeats a request whose task has left the table. The archive may have the answer.
func (m *Machine) repeatAskOfRemovedTask(r *requestRecord) Result {
	if r.creator != m.callerToken() && !m.callerMay(rights.Read, r.queue) {
		return Result{Outcome: NotPermitted}
	}
	return Result{Outcome: Duplicate, IDs: []uint64{r.task}}
}

// TaskOfAsk returns the task that has received a request by unique key, even if its record is removed, or 0.
func (m *Machine) TaskOfAsk(uniqueKey, name, requestID string) uint64 {
	c := &fsmpb.Signal{UniqueKey: uniqueKey, Name: name, RequestId: requestID, Ask: true}
	id := m.signalRecipient(c, func(*Task) bool { return true })
	if t := m.tasks.Head(id); t != nil && !HasReceived(t, name, requestID) {
		return 0
	}
	return id
}

// recordAsk keeps the idempotency key of a request that was delivered to t. It may expire while t runs, whose
// history has the request too.
func (m *Machine) recordAsk(t *Task, c *fsmpb.Signal) {
	key := askKey(c)
	if key == "" || t.Extras == nil || t.Extras.UniqueKey != c.GetUniqueKey() || m.requests.get(key) != nil {
		return
	}
	r := &requestRecord{id: key, task: t.ID, createdAt: m.now, creator: m.callerToken(), queue: t.Queue}
	m.requests.add(r)
	m.requests.setFree(r, m.requestWindow(r.queue))
}

// HasReceived reports whether a task has got the signal with this name and request id, also before a restart.
func HasReceived(t *Task, name, requestID string) bool { return hasSignal(t.Steps(), name, requestID) }
