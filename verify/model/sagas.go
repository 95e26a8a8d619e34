package model

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models the cancellation of a workflow that is inside a saga, from feature level 8 on (S58,
// docs/reference/workflows.md).

// The values of Task.Saga, besides "".
const (
	SagaOpen      = "open"
	SagaCancelled = "cancelled"
	SagaExpired   = "expired"
)

// sagaSignal is the signal for which a handler waits while it is inside a saga.
var sagaSignal = stepKey{kind: stepKindSignal, name: "saga (cancelled)"}

// onlyCompensates reports whether the task's history says that it has to undo its work.
func (t *Task) onlyCompensates() bool { return t.Saga == SagaCancelled || t.Saga == SagaExpired }

func (m *Machine) isSagaWait(p *fsmpb.Park) bool {
	return m.level >= 8 && sagaSignal == stepKey{p.GetKind(), p.GetIndex(), p.GetName()}
}

// noteSaga updates t.Saga from the waits that an attempt starts and cancels, and reports whether it
// has changed.
func (m *Machine) noteSaga(t *Task, start, cancel []*fsmpb.Park) bool {
	before := t.Saga
	if t.onlyCompensates() || t.Of != 0 {
		return false
	}
	if slices.ContainsFunc(cancel, m.isSagaWait) {
		t.Saga = ""
	}
	if slices.ContainsFunc(start, m.isSagaWait) {
		t.Saga = SagaOpen
	}
	m.touch(t)
	return t.Saga != before
}

// noteSagaWhileStopping lets a saga compensate that its worker reports only after the cancellation or
// the deadline.
func (m *Machine) noteSagaWhileStopping(t *Task, start []*fsmpb.Park) {
	switch {
	case !m.noteSaga(t, start, nil):
	case t.Stop == "cancelled":
		m.interruptSaga(t, SagaCancelled, t.Reason)
	case m.interruptLateSaga(t):
		t.Stop = "cancelled"
	}
}

// interruptSaga tells an open saga to compensate, and reports whether t has one. Of t's waits, only
// those for its children remain, and these children are cancelled.
func (m *Machine) interruptSaga(t *Task, saga, reason string) bool {
	if t.Saga != SagaOpen || t.AfterKill != "" {
		return false
	}
	m.touch(t)
	m.awaitStoppingChildrenAgain(t)
	t.Saga = saga
	t.waits = t.calls()
	t.suspended, t.wakeAt = false, 0
	t.handler = suspendedHandler{}
	t.deferral = nil
	signal := step{stepKey: sagaSignal, result: reason, at: m.now, fenceAtArrival: m.lastFence, wait: &wait{stepKey: sagaSignal, since: m.now}}
	lastAttempt := t.Fence
	for _, a := range t.pastAttempts {
		lastAttempt = max(lastAttempt, a.fence)
	}
	isUnseen := func(s step) bool { return s.fence == 0 && s.fenceAtArrival >= lastAttempt }
	isSeen := func(s step) bool { return !isUnseen(s) }
	t.steps = slices.Concat(slices.DeleteFunc(slices.Clone(t.steps), isUnseen), []step{signal}, slices.DeleteFunc(slices.Clone(t.steps), isSeen))
	for _, w := range t.waits {
		m.scheduleReconcile(w.task, t.ID)
	}
	return true
}

// interruptLateSaga calls interruptSaga for a task that has passed its deadline.
func (m *Machine) interruptLateSaga(t *Task) bool {
	return t.deadline() != 0 && t.deadline() <= m.now && m.interruptSaga(t, SagaExpired, "deadline")
}

// deadline returns when the task's deadline passes, or 0. It does not limit compensations.
func (t *Task) deadline() int64 {
	if t.onlyCompensates() {
		return 0
	}
	return t.LimitAt
}

// precedesCancellation reports whether t compensates, and has started w before it was cancelled.
func (t *Task) precedesCancellation(w *wait) bool {
	return t.onlyCompensates() && w.fence <= t.findStep(sagaSignal).fenceAtArrival
}

// hasCompensatingParent reports whether t's parent has to compensate, and waits for t first.
func (m *Machine) hasCompensatingParent(t *Task) bool {
	w := m.findCallWait(t.Follows, t.ID)
	return w != nil && m.tasks[t.Follows].precedesCancellation(w)
}

// isCalledBySaga reports whether t's parent is inside a saga, and may yet learn how t has ended.
func (m *Machine) isCalledBySaga(t *Task) bool {
	parent := m.tasks[t.Follows]
	if !t.isChild || parent == nil || parent.Saga == "" {
		return false
	}
	return m.delayedParent(t) != nil || slices.ContainsFunc(parent.waits, func(w *wait) bool { return w.task == t.ID })
}

// stopsForSaga reports whether t is a child without a saga of its own, which is being stopped by its
// parent's saga.
func (m *Machine) stopsForSaga(t *Task) bool {
	return t.State == Stopping && t.Stop == "cancelled" && t.Reason == "caller" && t.Saga == "" && m.isCalledBySaga(t)
}

// noteCutOff is called before an attempt ends without its handler's own outcome.
func (m *Machine) noteCutOff(t *Task) {
	isCompensatingRun := t.onlyCompensates() && t.findStep(sagaSignal).fenceAtArrival < t.Fence
	if (t.Saga != "" || m.isCalledBySaga(t)) && !isCompensatingRun {
		m.touch(t)
		t.CutOff = true
	}
}

// isCutOffChild reports whether t is a child without a saga, whose work its parent's saga has to learn of.
func (t *Task) isCutOffChild() bool {
	return t.CutOff && t.isChild && t.cancelSignal == "" && t.Saga == ""
}

// runAgainForSaga ends the attempt of a STOPPING child, and lets the child run once more.
func (m *Machine) runAgainForSaga(t *Task, cause string) {
	m.touch(t)
	m.endAttempt(t, cause, "", 0)
	t.clearAttempt()
	t.State, t.Reason = Ready, ""
	t.AfterKill, t.Spared = "", true
	if t.Failures == t.MaxAttempts {
		t.Failures--
	}
}

// cancelKilledAttempt turns the kill of a saga that is still STOPPING into a cancellation, and reports
// whether t is such a saga.
func (m *Machine) cancelKilledAttempt(t *Task, reason string) bool {
	if t == nil || t.State != Stopping || t.AfterKill == "" || t.Saga == "" {
		return false
	}
	m.touch(t)
	t.AfterKill, t.Reason = "", reason
	m.interruptSaga(t, SagaCancelled, reason)
	return true
}

// reviveCutOffChild retries a child that was cut off while its parent was killed or died, and reports
// whether it has done so.
func (m *Machine) reviveCutOffChild(t *Task) bool {
	if t == nil || t.State != Cancelled || t.Reason != "caller" || !t.isCutOffChild() {
		return false
	}
	outcome, _ := m.retryByID(t.ID, &fsmpb.Retry{AtOnce: true})
	if outcome != "ACCEPTED" {
		return false
	}
	t.Spared = true
	return true
}

// awaitCompensation queues a task without an attempt for its compensating run. That run waits for the
// children that were cancelled with the task.
func (m *Machine) awaitCompensation(t *Task) {
	m.touch(t)
	t.clearAttempt()
	t.pendingParents, t.heldBack = nil, t.heldBack && t.Schedule != ""
	t.Eligible, t.Expires = min(t.Eligible, m.now), 0
	t.Failures = 0
	t.Result, t.ResultBlob = nil, ""
	t.Error, t.Reason = "", ""
	if !t.heldBack {
		t.State = Ready
		t.awaitCancelledChildren()
	}
	m.endDelayForCancelledChild(t)
}

// awaitCancelledChildren suspends a ready task that cannot compensate before its children have finished.
func (t *Task) awaitCancelledChildren() {
	if slices.ContainsFunc(t.calls(), t.precedesCancellation) {
		t.State, t.suspended = Scheduled, true
	}
}

// childrenCancelledBy returns the child tasks that the attempt with this fence has cancelled inside a saga.
func (m *Machine) childrenCancelledBy(t *Task, fence uint64) (children []*Task) {
	for _, s := range t.steps {
		if child := m.tasks[s.task]; t.Saga != "" && s.kind == stepKindCall && s.fence == fence && child != nil {
			children = append(children, child)
		}
	}
	return children
}

// delayForCancelledChildren returns the longest stop grace of those children that are still on a worker.
func (m *Machine) delayForCancelledChildren(t *Task, fence uint64) (delay int64) {
	for _, child := range m.childrenCancelledBy(t, fence) {
		if child.isHeld() && child.cancelSignal == "" {
			delay = max(delay, m.stopGrace(child))
		}
	}
	return delay
}

// delayedParent returns child's parent, if that is delayed after an attempt that has cancelled child.
func (m *Machine) delayedParent(child *Task) *Task {
	t := m.tasks[child.Follows]
	if t == nil || t.State != Scheduled || t.suspended || t.heldBack || len(t.pendingParents) > 0 || len(t.pastAttempts) == 0 {
		return nil
	}
	if last := t.pastAttempts[len(t.pastAttempts)-1]; last.cause != "parked" || !slices.Contains(m.childrenCancelledBy(t, last.fence), child) {
		return nil
	}
	return t
}

// endDelayForCancelledChild lets a saga go on whose last cancelled child has left its worker. If a child
// has succeeded or was cut off, that outcome takes the place of its cancellation.
func (m *Machine) endDelayForCancelledChild(child *Task) {
	t := m.delayedParent(child)
	if t == nil {
		return
	}
	m.touch(t)
	if child.State == Succeeded || child.isCutOffChild() {
		t.awaitAgain(child)
		m.fireTimers(t)
		m.deliverChildResult(t, m.findCallWait(t.ID, child.ID))
	}
	if m.delayForCancelledChildren(t, t.pastAttempts[len(t.pastAttempts)-1].fence) == 0 {
		t.State, t.Eligible = Ready, min(t.Eligible, m.now)
	}
}

// awaitAgain turns the step that has recorded the cancellation of a child back into a wait.
func (t *Task) awaitAgain(child *Task) {
	i := slices.IndexFunc(t.steps, func(s step) bool { return s.task == child.ID })
	w := t.steps[i].wait
	t.steps = slices.Delete(slices.Clone(t.steps), i, i+1)
	t.waits = append(slices.Clone(t.waits), w)
	slices.SortStableFunc(t.waits, func(a, b *wait) int { return cmp.Compare(a.task, b.task) })
	t.handler = suspendedHandler{}
}

// awaitStoppingChildrenAgain is called before a saga is cancelled or killed while it is delayed for its children.
func (m *Machine) awaitStoppingChildrenAgain(t *Task) {
	for _, s := range t.steps {
		if child := m.tasks[s.task]; child != nil && child.isHeld() && child.cancelSignal == "" && m.delayedParent(child) == t {
			t.awaitAgain(child)
		}
	}
}

// finishCompensating finishes a task whose worker reports that nothing is left to undo.
func (m *Machine) finishCompensating(t *Task, verb string, digest uint64) {
	state, reason := Cancelled, t.findStep(sagaSignal).result
	if t.Saga == SagaExpired {
		state = Dead
	}
	m.endAttempt(t, "cancelled", verb, digest)
	t.Result, t.ResultBlob, t.Error = nil, "", ""
	t.reopenSagaIfUntouched()
	m.finish(t, state, reason)
}

// reopenSagaIfUntouched forgets the cancellation of a saga that has not begun to compensate, so that a
// retry resumes the workflow.
func (t *Task) reopenSagaIfUntouched() {
	i := slices.IndexFunc(t.steps, func(s step) bool { return s.stepKey == sagaSignal })
	if !t.onlyCompensates() || (i >= 0 && t.wasHandled(i)) {
		return
	}
	t.Saga = SagaOpen
	if i >= 0 {
		t.steps = slices.Delete(slices.Clone(t.steps), i, i+1)
		t.waits = t.calls()
		t.handler = suspendedHandler{}
	}
}

// stop makes a running task STOPPING, with the cause "cancelled".
func (m *Machine) stop(t *Task, reason string) {
	m.touch(t)
	t.State = Stopping
	t.Stop = "cancelled"
	t.Reason = reason
	t.Deadline = m.now + m.stopGrace(t)
}

// stopWithoutCompensating ends a task in the given state, because it or its parent workflow was killed.
func (m *Machine) stopWithoutCompensating(t *Task, state, reason string) {
	if m.level >= 8 && (t.isHeld() || t.Saga != "" || len(t.calls()) > 0) {
		m.awaitStoppingChildrenAgain(t)
		t.AfterKill = state
		t.CutOff = t.CutOff && !t.onlyCompensates()
		t.reopenSagaIfUntouched()
	}
	if t.isHeld() {
		m.stop(t, reason)
	} else {
		m.finish(t, state, reason)
	}
}

// inheritsKill reports whether t is an unfinished child that its killed parent was waiting for, and
// that gets no cancel signal instead.
func (m *Machine) inheritsKill(t *Task) bool {
	if t == nil || t.Terminal() || t.AfterKill != "" || t.cancelSignal != "" {
		return false
	}
	parent := m.tasks[t.Follows]
	return parent != nil && parent.AfterKill != "" && slices.ContainsFunc(parent.waits, func(w *wait) bool { return w.task == t.ID })
}

// reviveForCompensation retries a workflow that has died or was killed inside a saga, so that it can be
// cancelled. It reports whether it has done so.
func (m *Machine) reviveForCompensation(t *Task) bool {
	if t == nil || t.Saga == "" || !t.Terminal() || (t.State != Dead && t.AfterKill == "") {
		return false
	}
	outcome, _ := m.retryByID(t.ID, &fsmpb.Retry{AtOnce: true})
	return outcome == "ACCEPTED"
}
