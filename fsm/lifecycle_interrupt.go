package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// This file has the transitions of an attempt that times out, has to stop, or is lost with its session.

// timeOutAttempt moves an attempt that has run too long to STOPPING. Its failure is counted
// immediately, but it occupies its slot until the worker has stopped it. Its fence expires, except
// for a late success (see maySucceedLate).
func (m *Machine) timeOutAttempt(q *queueState, old *Task) {
	t := *old
	if m.beginCompensationAtDeadline(q, &t) {
		m.startStopping(q, old, &t, CauseCancelled, ReasonDeadline)
		return
	}
	t.Failures++
	t.EditResultFields().Error = "attempt timed out"
	m.startStopping(q, old, &t, CauseTimedOut, ReasonTimedOut)
}

// startStopping moves a running task to the Stopping state, in which its worker has the queue's
// grace period to stop the attempt. finishStopping ends that state.
func (m *Machine) startStopping(q *queueState, old, t *Task, cause Cause, reason string) {
	t.State = Stopping
	t.SetReason(reason)
	a := t.EditAttempt()
	a.StopCause = cause
	a.Deadline = base.AddTime(m.now, stopGrace(t, q.rec.settings))
	m.put(q, old, t)
	m.emit(Event{Kind: TaskStopping, Cause: cause, Task: t, Fence: t.Fence, Session: t.Session})
}

// finishStopping takes a task out of STOPPING, and either finishes it or schedules its next
// attempt. Call it when the grace period has passed, the session has ended, or the worker does not
// run the attempt. If the worker has reported on the attempt, call confirmStop instead.
func (m *Machine) finishStopping(q *queueState, old *Task) {
	if !old.Unconfirmed || old.StopCause != CauseTimedOut {
		m.confirmStop(q, old, true)
		return
	}
	// The worker may never have run the attempt, so the timeout is no failure of the task.
	t := *old
	t.Failures--
	t.EditResultFields().Error = notReceivedError
	countCrash(&t)
	m.markCutOff(q, &t)
	t.EndAttempt(EndedAttempt{Cause: CauseExpired, At: m.now})
	if isPoison(&t) {
		m.finishTask(q, old, &t, Dead, CauseExpired, ReasonPoison)
		return
	}
	m.requeue(q, old, &t, CauseExpired)
}

// takeBackAttempt ends an attempt that its worker has not received, and will not start. It is no
// failure of the task, even if it has timed out.
func (m *Machine) takeBackAttempt(q *queueState, old *Task) {
	if old.State == Stopping && old.StopCause == CauseCancelled {
		m.confirmStop(q, old, false)
		return
	}
	if old.State == Stopping {
		m.finishStopping(q, m.markUnconfirmed(old))
		return
	}
	m.emitAttemptInvalidated(old, CauseReleased)
	t := *old
	t.EndAttempt(EndedAttempt{Cause: CauseReleased, At: m.now})
	m.requeue(q, old, &t, CauseReleased)
}

// notReceivedError is the error of a task whose last attempt was Unconfirmed to the end.
const notReceivedError = "the assignment may not have reached the worker"

// confirmStop is finishStopping for an attempt that counts as received by its worker. isCutOff
// is false if the handler's work is known to have ended.
func (m *Machine) confirmStop(q *queueState, old *Task, isCutOff bool) {
	cause := old.StopCause
	ended := EndedAttempt{Cause: cause, At: m.now}
	if cause == CauseTimedOut && m.now >= old.Deadline && m.atLevel(feature.StopGraces) {
		ended.Error = notStoppedError
	}
	if s := m.sessions.statesByID[old.Session]; s != nil && cause == CauseTimedOut && m.atLevel(feature.CountedTimeouts) {
		m.sessions.edit(s).FailedTotal++
	}
	t := *old
	if isCutOff || m.hasOutlastedTimeout(old) {
		m.markCutOff(q, &t)
	}
	t.EndAttempt(ended)
	switch {
	case isCutOff && mustRepeatForSaga(&t) && m.isStoppingForSaga(old) && m.hasCancelledCaller(old):
		m.repeatChildForSaga(q, old, &t, cause)
	case t.AfterKill != 0:
		m.finishTask(q, old, &t, t.AfterKill, cause, old.Reason)
	case cause == CauseCancelled && t.MustCompensate():
		m.queueForCompensation(q, old, &t)
	case cause == CauseCancelled:
		m.finishTask(q, old, &t, Cancelled, cause, old.Reason)
	case m.beginCompensationAtDeadline(q, &t):
		m.queueForCompensation(q, old, &t)
	case t.IsPastTimeLimit(m.now):
		m.finishTask(q, old, &t, Dead, cause, ReasonDeadline)
	case t.Failures >= t.MaxAttempts:
		m.finishTask(q, old, &t, Dead, cause, ReasonTimedOut)
	case t.Target() != nil && t.Target().Until <= m.now:
		m.finishTask(q, old, &t, Cancelled, cause, ReasonDeadline)
	default:
		m.requeueAfter(q, old, &t, backoff(t.ID, t.Failures, t.BackoffBase, t.BackoffMax), cause)
	}
}

// repeatChildForSaga requeues a child task that was cut off while its saga was stopping it. t is a
// modifiable copy of the stored task old, and has no attempt.
func (m *Machine) repeatChildForSaga(q *queueState, old, t *Task, cause Cause) {
	q.editOptions(t, func(o *Options) { o.AfterKill, o.Spared = 0, true })
	t.Failures = min(t.Failures, t.MaxAttempts-1) // the last attempt may have timed out before the saga stopped it
	m.requeue(q, old, t, cause)
}

// loseAttempt finishes an attempt because its session has ended. The task returns to its old
// position in the queue, unless it has crashed too many workers.
//
// The attempt stays redeemable, which means that its worker can still complete the task until
// another attempt starts. The attempt becomes invalid instead if a new process has taken over the
// worker, an operator has removed the worker, or the worker's token has lost the work role.
func (m *Machine) loseAttempt(q *queueState, old *Task, cause Cause) {
	if old.State == Stopping {
		m.emitAttemptInvalidated(old, cause)
		m.finishStopping(q, old)
		return
	}
	t := *old
	m.markCutOff(q, &t)
	if cause != CauseClosed && cause != CauseRemoved && cause != CauseLeft && cause != CauseRevoked && !base.Mutated("M15") { // an orderly end of the session does not count as a crash
		countCrash(&t)
	}
	e := EndedAttempt{Cause: cause, At: m.now}
	switch {
	case isPoison(&t):
		m.emitAttemptInvalidated(old, cause)
		t.EndAttempt(e)
		m.finishTask(q, old, &t, Dead, cause, ReasonPoison)
	case cause == CauseTakenOver || cause == CauseRemoved || cause == CauseRevoked:
		m.emitAttemptInvalidated(old, cause)
		t.EndAttempt(e)
		m.requeue(q, old, &t, cause)
	default:
		t.RepublishLastValues()
		t.CopyAttemptTo(&e)
		t.AddEnded(e)
		a := t.EditAttempt()
		a.Redeemable, a.Session = true, 0
		m.requeue(q, old, &t, cause)
	}
}

// countCrash counts the loss of t's current attempt. t must be a modifiable copy of the stored task.
func countCrash(t *Task) {
	t.Crashes++
	if t.Solo {
		t.SoloCrashes++
	}
}

// isPoison reports whether t has lost so many attempts that it gets no other.
func isPoison(t *Task) bool {
	return t.SoloCrashes >= PoisonCrashes || (t.Target() != nil && t.Crashes >= SoloAfterCrashes+PoisonCrashes)
}

// restoreAttempt gives a lost attempt back to the process that still runs it, under the old fence.
// If the session had expired, the crash is no longer counted.
func (m *Machine) restoreAttempt(s *sessionState, q *queueState, old *Task) {
	t := *old
	cause := t.Ended[len(t.Ended)-1].Cause
	t.DropLastEnded()
	// Stop counting the lost attempt as a crash. The count can already be 0, because recording a
	// workflow step resets it.
	if cause == CauseExpired && t.Crashes > 0 {
		t.Crashes--
		if t.Solo {
			t.SoloCrashes--
		}
	}
	t.State = Running
	a := t.EditAttempt()
	a.Session, a.Redeemable = s.rec.ID, false
	m.put(q, old, &t)
	m.emit(Event{Kind: TaskAssigned, Cause: cause, Task: &t, Fence: t.Fence, Session: t.Session})
}

// invalidateLostAttempt keeps a worker whose session has ended from still completing the task old.
// The task is Ready, and stays in its queue.
func (m *Machine) invalidateLostAttempt(q *queueState, old *Task) {
	m.emitLostAttemptInvalidated(old)
	t := *old
	t.ClearAttempt()
	m.put(q, old, &t)
}

// emitAttemptInvalidated emits the event that t's attempt has become invalid without a report from
// its worker.
func (m *Machine) emitAttemptInvalidated(t *Task, cause Cause) {
	m.emit(Event{Kind: AttemptVoid, Cause: cause, Task: t, Fence: t.Fence, Session: t.Session})
}

// emitLostAttemptInvalidated emits AttemptVoid if t has an attempt that was lost with its session, but
// that its worker could still have completed.
func (m *Machine) emitLostAttemptInvalidated(t *Task) {
	if t.Redeemable {
		m.emitAttemptInvalidated(t, t.Ended[len(t.Ended)-1].Cause)
	}
}
