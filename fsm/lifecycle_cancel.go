package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file has the transitions of a task that is cancelled, killed or expires.

// cancelTask cancels a task. A task that occupies a slot goes through STOPPING first, and so does
// an open broadcast. A workflow that is inside a saga compensates first. Any other task is cancelled
// immediately.
func (m *Machine) cancelTask(q *queueState, old *Task, reason string) {
	if old.State == Running && old.Broadcast() != nil {
		m.cancelBroadcast(q, old, reason)
		return
	}
	t := *old
	m.beginCompensation(q, &t, SagaCancelled, reason)
	m.stopTask(q, old, &t, Cancelled, reason)
}

// stopTask stops a task that was cancelled or killed, or that has passed its deadline. If the task
// has neither an attempt to stop nor compensations to run, it finishes in the state s. t is a
// modifiable copy of the stored task old.
func (m *Machine) stopTask(q *queueState, old, t *Task, s State, reason string) {
	if old.IsHeldBySession() {
		m.startStopping(q, old, t, CauseCancelled, reason)
		return
	}
	m.emitLostAttemptInvalidated(old)
	t.ClearAttempt()
	if t.MustCompensate() && t.AfterKill == 0 {
		m.queueForCompensation(q, old, t)
		return
	}
	m.finishTask(q, old, t, s, CauseCancelled, reason)
}

// queueForCompensation lets a cancelled workflow run again as soon as its child tasks have finished.
// t is a modifiable copy of the stored task old, and has no attempt.
func (m *Machine) queueForCompensation(q *queueState, old, t *Task) {
	t.EligibleAt = min(t.EligibleAt, m.now)
	t.ExpiresAt = 0
	t.Failures = 0
	t.SetResult(&record.NoResultFields, "")
	if t.IsBlocked() && t.Schedule() != "" { // it must not overlap another run of its schedule (S30)
		m.put(q, old, t)
		m.emit(Event{Kind: TaskScheduled, Task: t})
		return
	}
	t.EditExtras().Waiting = false
	if awaitsCancelledChildren(t) {
		t.SetReason("")
		m.suspendTask(q, old, t)
	} else {
		m.requeue(q, old, t, CauseCancelled)
	}
	if t.IsChild() {
		m.releaseCallerOfStoppedChild(t)
	}
}

// finishCompensation finishes a cancelled workflow whose attempt has nothing left to compensate.
func (m *Machine) finishCompensation(q *queueState, old *Task, verb Verb, digest uint64) {
	state := Cancelled
	if old.Saga == SagaExpired {
		state = Dead
	}
	reason := string(old.Steps().Find(record.CancellationKey).Result)
	t := old.WithAttemptEnded(EndedAttempt{Cause: CauseCancelled, Verb: verb, Digest: digest, At: m.now})
	t.SetResult(&record.NoResultFields, "")
	q.withdrawCancellation(t)
	m.finishTask(q, old, t, state, CauseCancelled, reason)
}

// cancelBroadcast cancels an open broadcast and its targets.
func (m *Machine) cancelBroadcast(q *queueState, old *Task, reason string) {
	t := *old
	b := t.EditBroadcast()
	b.Audience = nil
	b.Action = ActionCancel
	b.ActionDone = 0
	t.State, t.Attempt = Stopping, &Attempt{StopCause: CauseCancelled}
	t.SetReason(reason)
	m.put(q, old, &t)
	m.emit(Event{Kind: TaskStopping, Cause: CauseCancelled, Task: &t})
	if b.Open() == 0 {
		m.finishBroadcast(q, &t, Cancelled, CauseCancelled, reason)
	}
}

// killTask stops a task, and makes it finish in the state s. Neither the task nor its child tasks
// compensate. A Dead task is then retained like one whose attempts have failed.
func (m *Machine) killTask(q *queueState, old *Task, s State, reason string) {
	t := *old
	if m.atLevel(feature.Compensations) && (t.IsHeldBySession() || t.Saga != NoSaga || len(t.Steps().Calls) > 0) {
		m.reopenCallsOfStoppingChildren(&t)
		q.editOptions(&t, func(o *Options) { o.AfterKill = s })
		if t.MustCompensate() {
			q.clearCutOff(&t)
		}
		q.withdrawCancellation(&t)
	}
	m.stopTask(q, old, &t, s, reason)
}

// expireTask cancels a task that has not started in time, or a broadcast's per-worker task that has
// not finished in time. A task that has exceeded its own deadline becomes Dead instead.
func (m *Machine) expireTask(q *queueState, t *Task) {
	if t.Expiry() == t.TimeLimitAt() {
		expired := *t
		m.beginCompensation(q, &expired, SagaExpired, ReasonDeadline)
		m.stopTask(q, t, &expired, Dead, ReasonDeadline)
		return
	}
	reason := ReasonExpired
	if x := t.Target(); x != nil {
		reason = ReasonDeadline
		if w := m.sessions.workerStates[x.Worker]; w == nil || w.session == nil {
			reason = ReasonGone
		}
	}
	m.cancelTask(q, t, reason)
}
