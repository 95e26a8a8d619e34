package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// An ask sends a signal, and waits for the answer to its request id (task_values.go). Before a
// client retries its ask, the workflow may have answered, finished and been trimmed. The retry must
// then not reach or start another workflow (S55). An ask by unique key therefore stores an
// idempotency key, as a submit does (task_requests.go).

// signalPermission returns a function that reports whether the command's caller may send the signal
// c to a task. For an ask, the caller must also be allowed to read the task.
func (m *Machine) signalPermission(c *fsmpb.Signal) func(*Task) bool {
	if !c.GetAsk() {
		return m.callerMaySignal
	}
	return func(t *Task) bool {
		reads := m.callerMay(rights.Read, t.Queue) || t.Maker == m.callerToken()
		return reads && m.callerMaySignal(t)
	}
}

// askKey returns the idempotency key of an ask by unique key, or "" for any other signal. The key
// starts with a control character, which a submit's key cannot contain.
func askKey(c *fsmpb.Signal) string {
	if !c.GetAsk() || c.GetUniqueKey() == "" || c.GetRequestId() == "" {
		return ""
	}
	return "\x01" + signalReceipt(c.GetUniqueKey()+"\x00"+c.GetName(), c.GetRequestId())
}

// findAskIdempotencyRecord returns the idempotency record of an ask that was already delivered, or nil. Its
// task may have been trimmed.
func (m *Machine) findAskIdempotencyRecord(c *fsmpb.Signal) *requestRecord {
	key := askKey(c)
	if key == "" {
		return nil
	}
	return m.requests.get(key)
}

// duplicateAskResult returns the result of a repeated ask whose task has been trimmed. The
// archive may have the answer.
func (m *Machine) duplicateAskResult(r *requestRecord) Result {
	if r.creator != m.callerToken() && !m.callerMay(rights.Read, r.queue) {
		return Result{Outcome: NotPermitted}
	}
	return Result{Outcome: Duplicate, IDs: []uint64{r.task}}
}

// TaskOfAsk returns the id of the task that has received an ask by unique key, even if that task
// has been trimmed. It returns 0 if there is none.
func (m *Machine) TaskOfAsk(uniqueKey, name, requestID string) uint64 {
	c := &fsmpb.Signal{UniqueKey: uniqueKey, Name: name, RequestId: requestID, Ask: true}
	id := m.signalRecipient(c, func(*Task) bool { return true })
	if t := m.tasks.Head(id); t != nil && !HasReceived(t, name, requestID) {
		return 0
	}
	return id
}

// recordAsk stores the idempotency key of an ask that was delivered to t. The key may expire while
// t is unfinished, because t's history also records the ask.
func (m *Machine) recordAsk(t *Task, c *fsmpb.Signal) {
	key := askKey(c)
	if key == "" || t.Extras == nil || t.Extras.UniqueKey != c.GetUniqueKey() || m.requests.get(key) != nil {
		return
	}
	r := &requestRecord{id: key, task: t.ID, createdAt: m.now, creator: m.callerToken(), queue: t.Queue}
	m.requests.add(r)
	m.requests.markExpirable(r, m.requestWindow(r.queue))
}

// HasReceived reports whether a task has received the signal with this name and request id,
// possibly before a restart of its workflow.
func HasReceived(t *Task, name, requestID string) bool { return hasSignal(t.Steps(), name, requestID) }
