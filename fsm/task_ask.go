package fsm

import (
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/rights"
)

// An ask is a signal whose sender waits for the workflow's answer. The answer is matched by the
// signal's request id (task_values.go).
//
// By the time a client retries an ask, the workflow may have answered, finished and been removed by
// retention. The retry must then not reach or start another workflow (S55). An ask that addresses
// its workflow by unique key therefore stores an idempotency key, as a submit does
// (task_requests.go).

// signalPermissionChecker returns a function that reports whether the command's caller may send the signal
// c to a task. If the signal expects an answer (an ask), the caller must also be allowed to read
// the task.
func (m *Machine) signalPermissionChecker(c *fsmpb.Signal) func(*Task) bool {
	if !c.GetAsk() {
		return m.callerMaySignal
	}
	return func(t *Task) bool {
		reads := m.callerMay(rights.Read, t.Queue) || t.Maker == m.callerToken()
		return reads && m.callerMaySignal(t)
	}
}

// signalIdempotencyKey returns the idempotency key of a signal that expects an answer (an ask) and
// addresses its task by unique key. It returns "" for any other signal. The key starts with a
// control character. The idempotency keys of submits cannot contain one, so the two never collide.
func signalIdempotencyKey(c *fsmpb.Signal) string {
	if !c.GetAsk() || c.GetUniqueKey() == "" || c.GetRequestId() == "" {
		return ""
	}
	return "\x01" + signalDigest(c.GetUniqueKey()+"\x00"+c.GetName(), c.GetRequestId())
}

// findSignalIdempotencyRecord returns the idempotency record of a signal that expects an answer (an
// ask), or nil. There is a record if the signal was already delivered by unique key. Retention may
// have removed the record's task since.
//
// The record has the scope of that task. A signal that leaves its scope open finds the oldest one that
// its caller may read.
func (m *Machine) findSignalIdempotencyRecord(c *fsmpb.Signal) *requestRecord {
	key := signalIdempotencyKey(c)
	if key == "" {
		return nil
	}
	query := KeyOfSignal(c)
	_, hasScope := query.Scope()
	var oldest *requestRecord
	for r := range m.requests.withID(key) {
		if r.scope == 0 {
			return r
		}
		hasQueue := query.Queue == "" || query.Queue == r.queue
		hasKind := !query.HasKind || r.scope == KeyScope{Queue: r.queue, Kind: query.Kind}.Hash()
		if hasQueue && hasKind && (hasScope || m.callerMayReadAnswer(r)) && (oldest == nil || r.task < oldest.task) {
			oldest = r
		}
	}
	return oldest
}

func (m *Machine) callerMayReadAnswer(r *requestRecord) bool {
	return r.creatorToken == m.callerToken() || m.callerMay(rights.Read, r.queue)
}

// duplicateSignalResult returns the result for a repeated signal that expects an answer (an ask),
// after retention has removed the task that received it. The result has the task's id, because the
// archive may have the answer.
func (m *Machine) duplicateSignalResult(r *requestRecord) Result {
	if !m.callerMayReadAnswer(r) {
		return Result{Outcome: NotPermitted}
	}
	return Result{Outcome: Duplicate, IDs: []uint64{r.task}}
}

// TaskOfAsk returns the id of the task that has received the ask c (a signal that expects an answer)
// by its unique key, even if retention has removed that task. It returns 0 if there is none.
func (m *Machine) TaskOfAsk(c *fsmpb.Signal) uint64 {
	id, _ := m.signalRecipient(c, func(*Task) bool { return true })
	if t := m.tasks.Head(id); t != nil && !HasReceived(t, c.GetName(), c.GetRequestId()) {
		return 0
	}
	return id
}

// storeSignalIdempotencyKey stores an idempotency key for a signal that was delivered to t by unique key and
// expects an answer (an ask). The key may expire while t is unfinished, because t's history also
// records the signal.
func (m *Machine) storeSignalIdempotencyKey(t *Task, c *fsmpb.Signal) {
	key := signalIdempotencyKey(c)
	if key == "" || t.Extras == nil || t.Extras.UniqueKey != c.GetUniqueKey() {
		return
	}
	id := m.scopeRequestID(key, t.KeyScope())
	if m.requests.get(id) != nil {
		return
	}
	r := &requestRecord{id: key, task: t.ID, createdAt: m.now, creatorToken: m.callerToken(), queue: t.KeyScope().Queue, scope: id.scope}
	m.requests.add(r)
	m.requests.scheduleKeyExpiry(r, m.requestWindow(r.queue))
}

// HasReceived reports whether a task has received the signal with this name and request id,
// possibly before a restart of its workflow.
func HasReceived(t *Task, name, requestID string) bool { return hasSignal(t.Steps(), name, requestID) }
