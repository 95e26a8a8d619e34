package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file has the transitions that start an attempt, and that end it as its worker reports.

// startAttempt assigns a Ready task to a session under a new fencing token, and returns the new
// record. If an earlier attempt was lost with its session, its worker can no longer complete the
// task.
func (m *Machine) startAttempt(s *sessionState, q *queueState, old *Task, solo bool) *Task {
	m.emitLostAttemptInvalidated(old)
	if !base.Mutated("M6") || old.Attempts == 0 {
		// Every fencing token must be greater than all earlier ones (invariant S6).
		m.lastFence++
	}
	t := old.WithAttempt(Attempt{
		Fence: m.lastFence, Session: s.rec.ID, Worker: s.rec.Worker, Boot: s.rec.Boot,
		StartedAt: m.now, Deadline: base.AddTime(m.now, old.Timeout), Solo: solo,
		SelfFence: q.rec.settings.GetSelfFence(), Supervised: s.rec.Supervises,
	})
	t.State = Running
	t.Attempts++
	m.refreshRetryPolicy(q, t)
	if len(t.Needs()) > 0 {
		m.assignGPUs(s, t)
	}
	t.Deadline = capDeadline(t, t.Deadline)
	m.put(q, old, t)
	m.emit(Event{Kind: TaskAssigned, Task: t, Fence: t.Fence, Session: t.Session})
	if t.Generation > 1 && t.Attempts == 1 && m.atLevel(feature.Cascades) {
		m.resumeChildren(t)
	}
	return t
}

// capDeadline limits the deadline of an attempt to the deadlines of its task and of the task's
// broadcast.
func capDeadline(t *Task, deadline int64) int64 {
	if x := t.Target(); x != nil {
		deadline = min(deadline, x.Until)
	}
	return base.Earliest(deadline, t.TimeLimitAt())
}

// extendAttempt gives a running attempt a later deadline, and returns the task's new record.
func (m *Machine) extendAttempt(q *queueState, old *Task, deadline int64) *Task {
	t := *old
	t.EditAttempt().Deadline = max(old.Deadline, capDeadline(old, deadline))
	m.put(q, old, &t)
	return &t
}

// completeAttempt makes the task Succeeded with the result of its attempt. The attempt is running,
// was lost with its session but is still valid, or may succeed late. If the handler must first
// receive a pending signal, the task is requeued instead, and the outcome is SignalPending.
func (m *Machine) completeAttempt(q *queueState, old *Task, c *fsmpb.Completion) Outcome {
	if old.MustCompensate() {
		m.finishCompensation(q, old, VerbComplete, c.GetDigest())
		return Accepted
	}
	unreceived, pending := m.findUnreceivedSignals(old, c.GetSignals())
	cause := CauseCompleted
	if pending {
		cause = CauseParked
	} else if len(unreceived) > 0 {
		old = m.passSignalsOn(old, unreceived)
	}
	t := old.WithAttemptEnded(EndedAttempt{Cause: cause, Verb: VerbComplete, Digest: c.GetDigest(), At: m.now})
	if old.State == Stopping && old.StopCause == CauseTimedOut {
		t.Failures-- // the timeout was counted when it passed
	}
	if pending {
		m.requeue(q, old, t, cause)
		return SignalPending
	}
	fields := &record.NoResultFields
	if len(c.GetResult())+len(c.GetContentType()) > 0 {
		fields = &ResultFields{Result: c.GetResult(), ResultContentType: c.GetContentType()}
	}
	t.SetResult(fields, c.GetResultBlob())
	if len(c.GetAttachments()) > 0 {
		q.setAttachments(t, slices.Concat(t.Blobs().GetAttachments(), c.Attachments))
	}
	if s := m.sessions.statesByID[old.Session]; s != nil {
		m.sessions.edit(s).CompletedTotal++
	}
	markUnreceived(t, unreceived)
	followUps := c.GetFollowUp()
	m.pinForFollowUps(t, followUps)
	m.finishTask(q, old, t, Succeeded, CauseCompleted, "")
	m.submitTaskFollowUps(q, t, m.callerToken(), followUps)
	return Accepted
}

// failureReport is a worker's report that a valid attempt has failed.
type failureReport struct {
	verb           Verb
	digest         uint64
	err            string
	isPermanent    bool
	isSnooze       bool
	hold           HoldScope
	retryElsewhere bool
	retryAfter     int64
	result         []byte
	blob           string
	contentType    string
}

// failAttempt finishes an attempt without success. The task is retried after a delay, unless the
// failure is permanent or the task has reached its maximum number of attempts (invariant S8).
func (m *Machine) failAttempt(q *queueState, old *Task, f failureReport) {
	t, cause := *old, CauseFailed
	if f.retryElsewhere && m.avoidCurrentSessionOnRetry(q, &t) && f.isPermanent {
		t.EndAttempt(EndedAttempt{Cause: CauseReleased, Verb: f.verb, Digest: f.digest, At: m.now, Error: f.err})
		m.requeue(q, old, &t, CauseReleased)
		return
	}
	if f.isSnooze && !f.isPermanent {
		cause = CauseSnoozed
	}
	if s := m.sessions.statesByID[old.Session]; s != nil && cause == CauseFailed {
		m.sessions.edit(s).FailedTotal++
	}
	t.EndAttempt(EndedAttempt{Cause: cause, Verb: f.verb, Digest: f.digest, At: m.now, Error: f.err})
	t.SetResult(&ResultFields{Error: f.err, Result: f.result, ResultContentType: f.contentType}, f.blob)
	if cause == CauseSnoozed {
		m.holdOtherTasks(q, old, f.hold, f.retryAfter)
		m.requeueAfter(q, old, &t, max(f.retryAfter, 0), cause)
		return
	}
	t.Failures++
	switch {
	case f.isPermanent:
		m.finishTask(q, old, &t, Dead, cause, ReasonPermanent)
	case t.Failures >= t.MaxAttempts && !(base.Mutated("S8") && t.Failures == t.MaxAttempts):
		m.finishTask(q, old, &t, Dead, cause, ReasonFailed)
	case f.retryAfter > 0:
		m.requeueAfter(q, old, &t, f.retryAfter, cause)
	default:
		failures := t.Failures
		if base.Mutated("S10") {
			failures = 1
		}
		m.requeueAfter(q, old, &t, backoff(t.ID, failures, t.BackoffBase, t.BackoffMax), cause)
	}
}

// handBack returns a task to its old position in the queue, without counting the attempt as a
// failure. The exception is a task that unhealthy workers have handed back too often in a row. That
// attempt fails, because the task may be what makes the workers unhealthy.
func (m *Machine) handBack(q *queueState, old *Task, c *fsmpb.Handback) {
	cause := CauseReleased
	detail := Clip(c.GetDetail(), MaxError)
	t := *old
	switch HandbackReason(c.GetReason()) {
	case HandbackCannotRun:
		cause = CauseCannot
		m.setMissingProgram(q, &t, c.GetProgram())
		m.sessions.rejectClass(m.sessions.statesByID[old.Session], t.Class())
	case HandbackUnwell:
		cause = CauseUnwell
		if consecutiveUnhealthy(old) >= MaxUnwell {
			m.failAttempt(q, old, failureReport{verb: VerbRelease, err: cmp.Or(detail, "worker unwell")})
			return
		}
	default:
		m.markCutOff(q, &t)
	}
	t.EndAttempt(EndedAttempt{Cause: cause, Verb: VerbRelease, At: m.now, Error: detail})
	m.requeue(q, old, &t, cause)
}

// suspendTask makes a workflow Scheduled until a timer, signal or child task that it waits for is
// done. t is a modifiable copy of the stored task old, in which the caller has already finished the
// attempt.
func (m *Machine) suspendTask(q *queueState, old, t *Task) {
	t.EditSteps().Parked = true
	t.State = Scheduled
	m.put(q, old, t)
	m.emit(Event{Kind: TaskScheduled, Cause: CauseParked, Task: t, Fence: old.Fence, Session: old.Session})
}

// wakeTask makes a suspended task Ready, at its old position in the queue. t is a modifiable copy
// of the stored task old, and replaces it.
func (m *Machine) wakeTask(q *queueState, old, t *Task) {
	s := t.EditSteps()
	s.Parked = false
	s.WakeAt = 0
	s.Handler.Reserved = false
	s.Handler.ReplayAt = 0
	t.State = Ready
	m.put(q, old, t)
	m.emit(Event{Kind: TaskReady, Task: t})
}
