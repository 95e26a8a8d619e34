package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/rights"
)

// requestRecord is the task that a request id has created, or replaced (S3). Frozen.
type requestRecord struct {
	id        string
	number    uint64 // see requestTable
	task      uint64
	digest    uint64
	createdAt int64
	creator   uint64 // who submitted that; the task may have another maker, or no record any more
	queue     string // whose window applies, even if the task moves or the queue is removed; "": KeepRequestID
}

// expiry is when a request id may be dropped, if its task has ended or is trimmed by then.
func (r *requestRecord) expiry(window int64) int64 { return base.AddTime(r.createdAt, window) }

// requestWindow returns for how long the request ids of a queue are kept. A change applies to the stored ids too:
// otherwise nothing could free the memory that they take.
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

// TaskOfRequest returns the task that a request id has created, 0 if none is known. Its record may be
// trimmed.
func (m *Machine) TaskOfRequest(id string) uint64 {
	if r := m.requests.get(id); r != nil {
		return r.task
	}
	return 0
}

// registerRequestID has the request id of a maker's spec stand for t, whose task it is.
func (m *Machine) registerRequestID(t *Task, spec *fsmpb.TaskSpec, creator uint64, from *taskOrigin) {
	if t.RequestID == "" {
		return
	}
	r := &requestRecord{id: t.RequestID, task: t.ID, digest: spec.GetContentDigest(), createdAt: m.now, creator: creator}
	// Outbox relays resend a row for almost KeepRequestID, whatever its queue, and release its id themselves.
	needsFullDay := from.releasesRequests && m.requestWindow(t.Queue) <= KeepRequestID
	if m.atLevel(feature.KeyWindows) && !needsFullDay {
		r.queue = t.Queue
	}
	m.requests.add(r)
}

// freeRequest lets the request id of an ended task expire: at its time, or at once if that has
// passed.
func (m *Machine) freeRequest(t *Task) {
	if r := m.requestOf(t); r != nil {
		if m.isRequestExpired(r) {
			m.dropRequest(r)
			return
		}
		m.requests.setFree(r, m.requestWindow(r.queue))
	}
}

// holdRequest keeps the request id of a task that is retried.
func (m *Machine) holdRequest(t *Task) {
	if r := m.requestOf(t); r != nil {
		m.stopExpiry(r)
	}
}

// requestOf returns the request that created t, if it is still there. Its id may have been dropped
// and used again for another task.
func (m *Machine) requestOf(t *Task) *requestRecord {
	if t.RequestID == "" {
		return nil
	}
	r := m.requests.get(t.RequestID)
	if r == nil || r.task != t.ID {
		return nil
	}
	return r
}

// forgetRequests frees request ids before their time. S3 then depends on the caller: no submit with
// them may count any more. He knows that once the table's time is past the latest Submit.until of
// them. Others' ids he may free where he may submit; of a task without a record nobody knows the
// queue. The result counts what is free now.
func (m *Machine) forgetRequests(c *fsmpb.ForgetRequests) Result {
	result := Result{Outcome: Accepted}
	for _, id := range c.GetRequestIds() {
		r := m.requests.get(id)
		if r == nil || !m.callerMayForget(r) {
			continue
		}
		m.forgetRequest(id)
		result.Count++
	}
	result.Count += m.releaseBatches(c)
	return result
}

func (m *Machine) callerMayForget(r *requestRecord) bool {
	if m.caller == nil || r.creator == m.caller.Number {
		return true
	}
	t, _ := m.Task(r.task)
	if t == nil {
		return m.caller.Rights.Everywhere(rights.Submit)
	}
	return m.caller.Rights.May(rights.Submit, t.Queue)
}

// forgetRequest drops a request id.
func (m *Machine) forgetRequest(id string) {
	m.budget--
	m.dropRequest(m.requests.get(id))
}

func (m *Machine) dropRequest(r *requestRecord) {
	m.stopExpiry(r)
	m.requests.remove(r)
}

// stopExpiry undoes freeRequest.
func (m *Machine) stopExpiry(r *requestRecord) {
	m.requests.unsetFree(r)
	if !m.atLevel(feature.KeyWindows) {
		m.setNameDue(dueRequest, r.id, r.expiry(KeepRequestID), 0)
	}
}

// expireRequests drops expired request ids, about as many as limit. They do not count against the entry's
// budget, so the millions that a shorter window makes due delay nothing else, and nothing else delays them. Those of
// one instant go together, because their order differs between masters. One entry has created them, so they are few.
func (m *Machine) expireRequests(limit int) {
	for dropped := 0; dropped < limit; {
		at := m.requests.nextDeadline()
		if at == 0 || at > m.now {
			return
		}
		for m.requests.nextDeadline() == at {
			m.dropRequest(m.requests.nextToExpire())
			dropped++
		}
	}
}
