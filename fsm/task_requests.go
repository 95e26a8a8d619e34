package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// requestRecord maps a request id to the task that its submit created or replaced (S3). It is
// immutable.
type requestRecord struct {
	id string
	// localSeq numbers the records in the order of their creation. It is not replicated, and may
	// differ between replicas.
	localSeq  uint64
	task      uint64
	digest    uint64
	createdAt int64
	// creatorToken is the number of the token that submitted this request id. It cannot be taken
	// from the task, which may have a different creator or may have been removed by retention.
	creatorToken uint64
	// queue is the queue whose idempotency window applies, even if the task moves or the queue is
	// removed. If it is empty, the window is KeepRequestID.
	queue string
	// scope is the KeyScope.Hash of the queue and kind that the id belongs to. It is 0 for an id from
	// before feature level 8, which belongs to all of them until it expires. Otherwise a submit that
	// is repeated across the upgrade would create a second task.
	scope uint64
}

// scopedRequestID identifies a requestRecord.
type scopedRequestID struct {
	id    string
	scope uint64
}

func (m *Machine) scopeRequestID(id string, scope KeyScope) scopedRequestID {
	if !m.atLevel(feature.KeyScopes) {
		return scopedRequestID{id: id}
	}
	return scopedRequestID{id, scope.Hash()}
}

func (m *Machine) requestIDOfSpec(spec *fsmpb.TaskSpec) scopedRequestID {
	return m.scopeRequestID(spec.GetRequestId(), specKeyScope(spec))
}

// requestOfSpec returns the stored request that a spec repeats, or nil.
func (m *Machine) requestOfSpec(spec *fsmpb.TaskSpec) *requestRecord {
	if spec.GetRequestId() == "" {
		return nil
	}
	return m.requests.get(m.requestIDOfSpec(spec))
}

// expiry returns the time at which the request id may be dropped, provided that its task has
// finished or was removed by then.
func (r *requestRecord) expiry(window int64) int64 { return base.AddTime(r.createdAt, window) }

// requestWindow returns how long the request ids of a queue are retained. A change of the window
// also applies to stored ids, because there would otherwise be no way to free their memory.
func (m *Machine) requestWindow(queue string) int64 {
	q := m.queueStates[queue]
	if q == nil {
		return KeepRequestID
	}
	return max(firstSet(nil, q.rec.settings.IdempotencyWindow, KeepRequestID), 1)
}

func (m *Machine) isRequestExpired(r *requestRecord) bool {
	return r.expiry(m.requestWindow(r.queue)) <= m.now
}

// TasksOfRequest returns the ids of the tasks that a request id has created, in any scope, in ascending
// order. The tasks may have been trimmed.
func (m *Machine) TasksOfRequest(id string) (tasks []uint64) {
	for r := range m.requests.withID(id) {
		tasks = append(tasks, r.task)
	}
	slices.Sort(tasks)
	return tasks
}

// registerRequestID stores the request id of spec, if it has one, as referring to a task of a queue.
// creator is the token that submitted spec.
func (m *Machine) registerRequestID(task uint64, queue string, spec *fsmpb.TaskSpec, creator uint64, from *taskOrigin) {
	if spec.GetRequestId() == "" || from.replacedBy != 0 {
		return
	}
	r := &requestRecord{id: spec.GetRequestId(), task: task, digest: spec.GetContentDigest(), createdAt: m.now, creatorToken: creator, scope: m.requestIDOfSpec(spec).scope}
	// Store the queue, so that its idempotency window applies to the request id. The exception is
	// an id that the client releases itself, as the relay of a transactional outbox does. Such a
	// client may resend a submit for almost KeepRequestID, so a shorter window of the queue must
	// not apply.
	needsFullDay := from.clientReleasesRequestIDs && m.requestWindow(queue) <= KeepRequestID
	if m.atLevel(feature.KeyWindows) && !needsFullDay {
		r.queue = queue
	}
	m.requests.add(r)
}

// registerAlias makes the request id of a spec refer to the existing task that has its unique key, so
// that the submitter finds that task by the id. Only the task's own id is kept until the task finishes.
func (m *Machine) registerAlias(existingID uint64, spec *fsmpb.TaskSpec, from *taskOrigin) {
	if spec.GetRequestId() == "" || !m.atLevel(feature.TaskNames) {
		return
	}
	m.registerRequestID(existingID, queueName(spec.GetQueue()), spec, from.creatorToken, from)
	r := m.requestOfSpec(spec)
	if t := m.tasks.Head(existingID); t == nil || t.State.Terminal() || t.RequestID != r.id {
		m.requests.scheduleKeyExpiry(r, m.requestWindow(r.queue))
	}
}

// allowRequestExpiry lets the request id of a finished task expire at the end of its queue's
// idempotency window. It drops the id immediately if that time has passed.
func (m *Machine) allowRequestExpiry(t *Task) {
	if r := m.requestOf(t); r != nil {
		if m.isRequestExpired(r) {
			m.deleteRequestRecord(r)
			return
		}
		m.requests.scheduleKeyExpiry(r, m.requestWindow(r.queue))
	}
}

// preventRequestExpiry prevents the request id of a retried task from expiring.
func (m *Machine) preventRequestExpiry(t *Task) {
	if r := m.requestOf(t); r != nil {
		m.stopExpiry(r)
	}
}

// requestOf returns the request that created t, or nil if its id has been dropped or reused for
// another task.
func (m *Machine) requestOf(t *Task) *requestRecord {
	if t.RequestID == "" {
		return nil
	}
	return m.requests.ofTask(t.RequestID, t.ID)
}

// forgetRequests applies a ForgetRequests command, which drops request ids before they expire. The
// result counts the ids that were released.
//
// A late copy of a submit would then create a second task, which request ids are meant to prevent
// (S3). The client must therefore be sure that no submit with those ids can still take effect. It
// can be sure once the state machine's time is past the deadline (Submit.until) of each such
// submit.
//
// A client may drop another token's id if it may submit to the task's queue. If retention has
// removed the task, its queue is unknown, so the client must be allowed to submit to all queues. An
// id that the client could drop in several scopes is ambiguous, and stays.
func (m *Machine) forgetRequests(c *fsmpb.ForgetRequests) Result {
	result := Result{Outcome: Accepted}
	for _, id := range c.GetRequestIds() {
		records := slices.DeleteFunc(slices.Collect(m.requests.withID(id)), func(r *requestRecord) bool { return !m.callerMayForget(r) })
		if len(records) != 1 {
			continue
		}
		m.forgetRequest(records[0])
		result.Count++
	}
	result.Count += m.releaseBatchRequestIDsAndResults(c)
	return result
}

func (m *Machine) callerMayForget(r *requestRecord) bool {
	if m.caller == nil || r.creatorToken == m.caller.Number {
		return true
	}
	t, _ := m.Task(r.task)
	if t == nil {
		return m.caller.Rights.Everywhere(rights.Submit)
	}
	return m.caller.Rights.May(rights.Submit, t.Queue)
}

// forgetRequest drops a request id.
func (m *Machine) forgetRequest(r *requestRecord) {
	m.workBudget--
	m.deleteRequestRecord(r)
}

func (m *Machine) deleteRequestRecord(r *requestRecord) {
	m.stopExpiry(r)
	m.requests.remove(r)
}

// stopExpiry undoes allowRequestExpiry.
func (m *Machine) stopExpiry(r *requestRecord) {
	m.requests.cancelKeyExpiry(r)
	if !m.atLevel(feature.KeyWindows) {
		m.setNamedDeadline(dueIdempotencyKeyExpiry, r.id, r.expiry(KeepRequestID), 0)
	}
}

// expireRequests drops about limit expired request ids. This work does not use the log entry's work
// budget. Shortening a queue's idempotency window can make millions of ids expire at once, and they
// must neither delay other work nor wait for it.
//
// Ids with the same expiry time are always dropped together, even beyond the limit, because their
// order differs between replicas. They are few, because a single log entry has created them.
func (m *Machine) expireRequests(limit int) {
	for dropped := 0; dropped < limit; {
		at := m.requests.nextDeadline()
		if at == 0 || at > m.now {
			return
		}
		for m.requests.nextDeadline() == at {
			m.deleteRequestRecord(m.requests.nextToExpire())
			dropped++
		}
	}
}
