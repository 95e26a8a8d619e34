package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// attemptReport is a worker's report on one attempt.
type attemptReport struct {
	task, fence  uint64
	worker, boot string
	verb         string
	digest       uint64
}

// checkFence looks up the attempt that a report refers to. current is set if the attempt is valid.
// It is also set if the attempt was lost with its session, but the caller may still report its
// outcome. Otherwise outcome is the response to the report.
func (m *Machine) checkFence(r attemptReport) (t *Task, current bool, outcome string) {
	t = m.ensureTaskRecord(r.task)
	if t == nil {
		return nil, false, m.missingTaskOutcome(r.task)
	}
	if t.Fence == r.fence && t.Worker == r.worker && t.Boot == r.boot && (t.isHeld() || (t.Redeemable && m.caller.hasRole("work", t.Queue))) {
		return t, true, ""
	}
	for _, e := range t.pastAttempts {
		if e.fence != r.fence || e.worker != r.worker || e.boot != r.boot {
			continue
		}
		if e.verb != "" {
			if e.verb == r.verb && e.digest == r.digest {
				if e.verb == "complete" && e.cause == "parked" {
					return t, false, "SIGNAL_PENDING"
				}
				return t, false, "DUPLICATE"
			}
			return t, false, "CONFLICT"
		}
		return t, false, m.staleOutcome(t)
	}
	if len(t.pastAttempts) == maxPastAttempts && r.fence < t.pastAttempts[0].fence {
		return t, false, m.staleOutcome(t) // older than the recorded attempts
	}
	return t, false, "UNKNOWN_TASK"
}

// staleOutcome returns the outcome of a report on an attempt that ended without a report from its
// worker.
func (m *Machine) staleOutcome(t *Task) string {
	switch t.State {
	case Cancelled:
		return "TASK_CANCELLED"
	case Succeeded, Dead:
		return "ALREADY_TERMINAL"
	case Running, Stopping:
		return "STALE_REASSIGNED"
	}
	return "STALE_TIMED_OUT"
}

// confirmStop handles a report on a STOPPING attempt. Any such report confirms that the handler has
// stopped.
func (m *Machine) confirmStop(t *Task) string {
	cause := t.Stop
	t.Unconfirmed = false
	if cause == "timed_out" || (t.Saga != "" && (t.Saga == SagaExpired || m.now-t.Started >= t.Timeout)) {
		m.noteCutOff(t)
	}
	// A worker that shuts down interrupts its handlers, and so does a cancellation outside a saga.
	isInterrupted := cause == "cancelled" && t.Saga == ""
	if s := m.sessions[t.Session]; isInterrupted || (s != nil && s.draining) {
		m.finishStopping(t)
	} else {
		m.leaveStopping(t)
	}
	if cause == "cancelled" {
		return "TASK_CANCELLED"
	}
	return "STALE_TIMED_OUT"
}

// finishStopping moves a task out of STOPPING, because the grace period has passed or the session is gone.
func (m *Machine) finishStopping(t *Task) {
	m.noteCutOff(t)
	if t.isCutOffChild() && m.stopsForSaga(t) && m.hasCompensatingParent(t) {
		m.runAgainForSaga(t, t.Stop)
		return
	}
	m.leaveStopping(t)
}

// leaveStopping ends the attempt of a STOPPING task.
func (m *Machine) leaveStopping(t *Task) {
	if t.Unconfirmed && t.Stop == "timed_out" {
		m.loseUnconfirmed(t)
		return
	}
	m.endAttempt(t, t.Stop, "", 0)
	if t.AfterKill != "" {
		m.finish(t, t.AfterKill, t.Reason)
		return
	}
	if t.Stop == "cancelled" && !t.onlyCompensates() {
		m.finish(t, Cancelled, t.Reason)
		return
	}
	if t.Stop == "cancelled" || m.interruptLateSaga(t) {
		m.awaitCompensation(t)
		return
	}
	if t.deadline() != 0 && t.deadline() <= m.now {
		m.finish(t, Dead, "deadline")
		return
	}
	if t.Failures >= t.MaxAttempts {
		m.finish(t, Dead, "timed_out")
		return
	}
	if t.Of != 0 && t.Until <= m.now {
		m.finish(t, Cancelled, "deadline")
		return
	}
	t.Reason = ""
	m.requeueAt(t, m.now+backoff(t.ID, t.Failures, t.BackoffBase, t.BackoffMax))
}

func (m *Machine) complete(c *fsmpb.Complete) Result {
	if m.isOtherTokensWorker(c.GetWorker()) {
		return Result{Outcome: "OTHER_TOKEN"}
	}
	r := Result{Outcome: "ACCEPTED"}
	for _, i := range c.GetItems() {
		t, current, outcome := m.checkFence(attemptReport{i.GetTask(), i.GetFence(), c.GetWorker(), c.GetBoot(), "complete", i.GetDigest()})
		hasBlobs := current && m.attemptUploaded(t, collectRefs(i.GetAttachments(), i.GetResultBlob()))
		// A supervised handler that has finished after its timeout has not failed after all.
		isLateSuccess := hasBlobs && t.Stop == "timed_out" && t.Supervised
		if isLateSuccess && !t.onlyCompensates() {
			t.Failures--
		}
		// A saga must hear that its cancelled child has done its work, or it would not undo that work.
		isLateSuccess = isLateSuccess || (hasBlobs && t.Supervised && len(i.GetSignals()) == 0 && m.stopsForSaga(t))
		switch {
		case !current:
		case t.State == Stopping && !isLateSuccess:
			outcome = m.confirmStop(t)
		case !hasBlobs:
			outcome = "CONFLICT"
			m.failWithoutBlob(t, i.GetDigest())
		case t.onlyCompensates():
			outcome = "ACCEPTED"
			m.finishCompensating(t, "complete", i.GetDigest())
		case m.level >= 5 && !t.markUnreadSignals(i.GetSignals()):
			outcome = "SIGNAL_PENDING"
			m.touch(t)
			m.endAttempt(t, "parked", "complete", i.GetDigest())
			t.clearAttempt()
			t.State, t.Reason = Ready, ""
		default:
			outcome = "ACCEPTED"
			m.passUnreadSignals(t)
			m.endAttempt(t, "completed", "complete", i.GetDigest())
			t.Result, t.Error = i.GetResult(), ""
			t.ResultBlob = i.GetResultBlob()
			t.Attachments = slices.Concat(t.Attachments, i.GetAttachments())
			t.submittingFollowUps = len(i.GetFollowUp()) > 0
			m.finish(t, Succeeded, "")
			m.submitFollowUps(i.GetFollowUp(), t.ID, 0, m.caller.number())
			m.limitFollowUpGrowth(t, i.GetFollowUp())
			t.submittingFollowUps = false
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

func (m *Machine) fail(c *fsmpb.Fail) Result {
	if m.isOtherTokensWorker(c.GetWorker()) {
		return Result{Outcome: "OTHER_TOKEN"}
	}
	r := Result{Outcome: "ACCEPTED"}
	for _, i := range c.GetItems() {
		t, current, outcome := m.checkFence(attemptReport{i.GetTask(), i.GetFence(), c.GetWorker(), c.GetBoot(), "fail", i.GetDigest()})
		switch {
		case !current:
		case t.State == Stopping:
			outcome = m.confirmStop(t)
		default:
			outcome = "ACCEPTED"
			called := append(t.newCallBlobs(i.GetSuspend().GetStart()...), t.newCallBlobs(i.GetPark())...)
			switch {
			case !m.attemptUploaded(t, collectRefs(called, i.GetResultBlob(), i.GetRestart().GetPayloadBlob())):
				m.failWithoutBlob(t, i.GetDigest())
			case i.GetRestart() != nil && t.onlyCompensates():
				m.finishCompensating(t, "fail", i.GetDigest())
			case i.GetRestart() != nil:
				m.restart(t, i)
			case i.GetSuspend() != nil:
				m.suspend(t, i.GetDigest(), i.GetSuspend())
			case i.GetPark() != nil:
				m.suspend(t, i.GetDigest(), &fsmpb.Suspend{Start: []*fsmpb.Park{i.GetPark()}})
			default:
				m.failAttempt(t, i)
			}
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}

func (m *Machine) failAttempt(t *Task, i *fsmpb.Failure) { m.failAttemptAs(t, "fail", i) }

// failAttemptAs handles a failed attempt, and requeues the task or makes it DEAD. verb is the kind
// of report that the worker has sent, which is "fail" or "release".
func (m *Machine) failAttemptAs(t *Task, verb string, i *fsmpb.Failure) {
	if i.GetElsewhere() && t.State == Running && t.Of == 0 && !slices.Contains(t.avoidedSessions, t.Session) {
		t.avoidedSessions = slices.Sorted(slices.Values(append(slices.Clip(t.avoidedSessions), t.Session)))
		if i.GetPermanent() && m.canRunElsewhere(t, m.sessions[t.Session]) {
			m.touch(t)
			m.endAttempt(t, "released", verb, i.GetDigest())
			t.clearAttempt()
			t.State, t.Reason = Ready, ""
			return
		}
	}
	t.ResultBlob = i.GetResultBlob()
	if i.GetSnooze() {
		m.holdForSnooze(t, i)
		m.endAttempt(t, "snoozed", "fail", i.GetDigest())
		t.Error = i.GetError()
		m.requeueAt(t, m.now+i.GetRetryAfter())
		return
	}
	m.endAttempt(t, "failed", verb, i.GetDigest())
	t.Error = i.GetError()
	t.Failures++
	switch {
	case i.GetPermanent():
		t.Result = i.GetResult()
		m.finish(t, Dead, "permanent")
	case t.Failures >= t.MaxAttempts:
		t.Result = i.GetResult()
		m.finish(t, Dead, "max_attempts")
	case i.GetRetryAfter() > 0:
		m.requeueAt(t, m.now+i.GetRetryAfter())
	default:
		m.requeueAt(t, m.now+backoff(t.ID, t.Failures, t.BackoffBase, t.BackoffMax))
	}
}

// release returns tasks to their previous positions in the queue. Their attempts do not count as
// failed.
func (m *Machine) release(c *fsmpb.Release) Result {
	if m.isOtherTokensWorker(c.GetWorker()) {
		return Result{Outcome: "OTHER_TOKEN"}
	}
	r := Result{Outcome: "ACCEPTED"}
	for _, i := range c.GetItems() {
		t, current, outcome := m.checkFence(attemptReport{i.GetTask(), i.GetFence(), c.GetWorker(), c.GetBoot(), "release", 0})
		switch {
		case !current:
		case t.State == Stopping:
			outcome = m.confirmStop(t)
		case t.Redeemable:
			outcome = "ACCEPTED" // the task is already back in its queue
		default:
			outcome = "ACCEPTED"
			m.releaseTask(t, i)
		}
		r.Outcomes = append(r.Outcomes, outcome)
	}
	return r
}
