package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// A workflow that is inside a saga undoes its work before it is cancelled (S58):
//
//  1. Its worker reports the saga by waiting for the signal record.CancellationKey. That wait is
//     stored as Options.Saga, so it outlasts failures and retries, and keeps no task suspended.
//  2. A cancellation or the deadline records the signal, instead of finishing the task. It closes
//     the other waits, stops the attempt and cancels the child tasks.
//  3. When the children have finished, the task runs again, only to compensate. That attempt may
//     fail or suspend like any other.
//  4. Its completion makes the task Cancelled, or Dead for a deadline.

// editOptions replaces t's options with a changed copy. t must be a copy of the stored task.
func (q *queueState) editOptions(t *Task, edit func(*Options)) {
	options := *t.Options
	edit(&options)
	t.Options = q.internOptions(options)
}

func (q *queueState) setSagaState(t *Task, s SagaState) {
	q.editOptions(t, func(o *Options) { o.Saga = s })
}

// splitSagaWait returns the waits without the one that reports an open saga, and whether they had it.
func (m *Machine) splitSagaWait(waits []*fsmpb.Park) (others []*fsmpb.Park, found bool) {
	isSagaWait := func(p *fsmpb.Park) bool { return waitKey(p) == record.CancellationKey }
	if !m.atLevel(feature.Compensations) || !slices.ContainsFunc(waits, isSagaWait) {
		return waits, false
	}
	return slices.DeleteFunc(slices.Clone(waits), isSagaWait), true
}

// updateSagaState notes whether a workflow is inside a saga, given the waits that its worker starts
// and cancels. It returns the other waits to start. t must be a copy of the stored task.
func (m *Machine) updateSagaState(q *queueState, t *Task, start, cancel []*fsmpb.Park) []*fsmpb.Park {
	start, opens := m.splitSagaWait(start)
	_, closes := m.splitSagaWait(cancel)
	switch {
	case t.MustCompensate():
	case t.Target() != nil: // a broadcast's deadline also covers its targets, whose workers may be gone
	case opens:
		q.setSagaState(t, SagaOpen)
	case closes:
		q.setSagaState(t, NoSaga)
	}
	return start
}

// openSagaWhileStopping handles the waits that an attempt starts although it has to stop. A saga's
// first step may have been running at the cancellation, so that saga must still compensate.
func (m *Machine) openSagaWhileStopping(old *Task, start []*fsmpb.Park) {
	q, t := m.queueStates[old.Queue], *old
	m.updateSagaState(q, &t, start, nil)
	if t.Saga == old.Saga {
		return
	}
	if t.StopCause == CauseCancelled {
		m.beginCompensation(q, &t, SagaCancelled, t.Reason)
	} else if m.beginCompensationAtDeadline(q, &t) {
		t.EditAttempt().StopCause = CauseCancelled
	}
	m.put(q, old, &t)
}

// beginCompensation records the cancellation in the history of a workflow that is inside a saga, and
// reports whether t is such a workflow. The caller must then stop t's attempt, or call
// queueForCompensation. t must be a copy of the stored task.
func (m *Machine) beginCompensation(q *queueState, t *Task, s SagaState, reason string) bool {
	if t.Saga != SagaOpen || t.AfterKill != 0 || base.Mutated("S58") {
		return false
	}
	q.setSagaState(t, s)
	signal := Step{
		StepKey: record.CancellationKey, Result: []byte(reason), At: m.now, LastFence: m.lastFence,
		Ends: &Wait{StepKey: record.CancellationKey, Since: m.now},
	}
	// The signal overtakes what no attempt has seen. Otherwise an approval that came just before it
	// would complete the saga of a task that is cancelled.
	seen, unseen := splitUnseenSteps(t)
	steps := t.ReplaceSteps(slices.Concat(seen, []Step{signal}, unseen), t.Steps().Calls) // also forgets a kept handler
	t.ClearDeferral()
	for _, w := range steps.Calls {
		m.childTasks.enqueueChildReconciliation(w.Task, t.ID)
	}
	return true
}

// splitUnseenSteps divides t's history. unseen has the signals, timers and outcomes of child tasks that
// have arrived since t's latest attempt started.
func splitUnseenSteps(t *Task) (seen, unseen []Step) {
	latestFence := t.Fence
	if latestFence == 0 && len(t.Ended) > 0 {
		latestFence = t.Ended[len(t.Ended)-1].Fence
	}
	for _, d := range t.Steps().Done {
		if d.Fence == 0 && d.LastFence >= latestFence {
			unseen = append(unseen, d)
		} else {
			seen = append(seen, d)
		}
	}
	return seen, unseen
}

// beginCompensationAtDeadline calls beginCompensation if t has passed its deadline.
func (m *Machine) beginCompensationAtDeadline(q *queueState, t *Task) bool {
	return t.IsPastTimeLimit(m.now) && m.beginCompensation(q, t, SagaExpired, ReasonDeadline)
}

// WasCutOffBeforeCancellation reports whether a workflow that has to compensate may have run a step that
// its history lacks, because an attempt was lost or released. The compensating run then repeats that
// step. It does so only until one such run has failed, because the step may fail or hang forever.
func WasCutOffBeforeCancellation(t *Task) bool {
	if !t.MustCompensate() {
		return false
	}
	s := t.Steps()
	cancellation := s.Find(record.CancellationKey)
	for _, e := range slices.Backward(t.Ended) {
		isRecordedByAttempt := func(d Step) bool { return d.Fence == e.Fence }
		switch {
		case cancellation == nil, e.Cause == CauseFailed, e.Cause == CauseTimedOut:
			return false
		case e.Fence > cancellation.LastFence: // an earlier compensating run
		case e.WasCutOff():
			return true
		case e.Cause != CauseCancelled || slices.ContainsFunc(s.Done, isRecordedByAttempt):
			return false // the attempt has got past the steps of those before it
		}
	}
	return false
}

// hasCancelledCall reports whether the workflow caller waits for a child task only until that child
// has stopped. Children that a compensation has started are not affected by the cancellation.
func hasCancelledCall(caller *Task, w *Wait) bool {
	return caller.MustCompensate() && w.Fence <= caller.Steps().Find(record.CancellationKey).LastFence
}

// awaitsCancelledChildren reports whether t cannot compensate yet. Its children compensate first, and
// one of them may still succeed and so add a compensation to t's saga.
func awaitsCancelledChildren(t *Task) bool {
	calls := t.Steps().Calls
	return len(calls) > 0 && hasCancelledCall(t, calls[0])
}

// isAwaitedByCancelledSaga reports whether t was cancelled only because its workflow was, which waits
// for t before it compensates. A child that compensates by itself does not count.
func (m *Machine) isAwaitedByCancelledSaga(t *Task) bool {
	if !t.IsChild() || t.Reason != ReasonCaller || t.MustCompensate() || t.AfterKill != 0 {
		return false
	}
	caller, w := m.findWaitingCaller(t.Extras.Follows, t.ID)
	return w != nil && hasCancelledCall(caller, w)
}

// graceOfStoppingChildren returns for how long a workflow has to wait at most, because the attempt with
// this fence has cancelled running child tasks inside a saga. Otherwise a child's effect could follow
// its compensation. It returns 0 if no such child is running any more.
func (m *Machine) graceOfStoppingChildren(t *Task, fence uint64) (grace int64) {
	if t.Saga == NoSaga {
		return 0
	}
	for _, d := range t.Steps().AddedSince(fence) {
		if d.Kind != StepCall || d.Fence != fence || m.searchIndex.HasFinished(d.Task) {
			continue
		}
		if child, ok := m.tasks.Get(d.Task); ok && child.IsHeldBySession() && child.Extras.CancelSignal == "" {
			grace = max(grace, stopGrace(child, m.queueStates[child.Queue].rec.settings))
		}
	}
	return grace
}

// releaseCallerOfStoppedChild ends the delay of graceOfStoppingChildren when the last child has stopped.
func (m *Machine) releaseCallerOfStoppedChild(child *Task) {
	if !m.atLevel(feature.Compensations) || m.searchIndex.HasFinished(child.Extras.Follows) {
		return
	}
	t, ok := m.tasks.Get(child.Extras.Follows)
	if !ok || t.Saga == NoSaga || t.State != Scheduled || t.Steps().Parked || len(t.Ended) == 0 {
		return
	}
	last := t.Ended[len(t.Ended)-1]
	hasCancelledChild := slices.ContainsFunc(t.Steps().AddedSince(last.Fence), func(d Step) bool { return d.Task == child.ID && d.Fence == last.Fence })
	if last.Cause == CauseParked && hasCancelledChild && !t.IsBlocked() && m.graceOfStoppingChildren(t, last.Fence) == 0 {
		m.emit(Event{Kind: TaskReady, Task: m.reschedule(m.queueStates[t.Queue], t, m.now)})
	}
}

// withdrawCancellation lets a later attempt of t continue its work, unless a compensation has begun.
// t must be a copy of the stored task, and must not be suspended.
func (q *queueState) withdrawCancellation(t *Task) {
	if !t.MustCompensate() {
		return
	}
	s := t.Steps()
	// A retry from a step may have dropped the signal already.
	if i := slices.IndexFunc(s.Done, func(d Step) bool { return d.StepKey == record.CancellationKey }); i >= 0 {
		effects := findLatestEffects(s)
		if effects.anyStartedAfterStep(s, i) {
			return
		}
		t.ReplaceSteps(slices.Delete(slices.Clone(s.Done), i, i+1), s.Calls)
	}
	q.setSagaState(t, SagaOpen)
}

// cancelDeadSaga makes a Dead workflow that is inside a saga compensate, and reports whether it does.
// It cannot if a retry would be rejected, for example because a later task has its unique key.
func (m *Machine) cancelDeadSaga(t *Task, reason string) bool {
	return t.State == Dead && t.Saga != NoSaga && m.retryAndCancel(t, reason)
}

// cancelStoppedChildSaga makes a finished child compensate, if its saga is still open when its workflow
// is cancelled. That is the case if the workflow was killed before. It reports whether the child does.
func (m *Machine) cancelStoppedChildSaga(t *Task) bool {
	return m.cancelDeadSaga(t, ReasonCaller) || (t.State == Cancelled && t.Saga == SagaOpen && m.retryAndCancel(t, ReasonCaller))
}

func (m *Machine) retryAndCancel(t *Task, reason string) bool {
	if m.retryOne(t, retryOptions{ignoreDependencies: true}) != Accepted {
		return false
	}
	retried, _ := m.tasks.Get(t.ID)
	if !retried.Cancelling() {
		m.cancelTask(m.queueStates[t.Queue], retried, reason)
	}
	return true
}
