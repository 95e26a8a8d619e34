package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
)

// A saga goes on only when the child tasks that it has cancelled have left their workers, and it gets
// the result of a child that succeeds meanwhile. Otherwise a child's effect could follow its compensation,
// or get none. There are two ways to cancel a child:
//
//   - The workflow is cancelled. It keeps its waits for the children, and stays suspended until all
//     of them have finished.
//   - Its handler gives up the call, because the saga has failed or the child has lost a race. The
//     history then has the call as cancelled, and the workflow's next attempt is delayed.
//
// task_spared_children.go describes the children that are not interrupted.

// hasCancelledCall reports whether the workflow caller waits for a child task only until that child
// has stopped. Children that a compensation has started are not affected by the cancellation.
func hasCancelledCall(caller *Task, w *Wait) bool {
	return caller.MustCompensate() && w.Fence <= caller.Steps().Find(CancellationKey).LastFence
}

// awaitsCancelledChildren reports whether t cannot compensate yet. Its children compensate first, and
// one of them may still succeed and so add a compensation to t's saga.
func awaitsCancelledChildren(t *Task) bool {
	calls := t.Steps().Calls
	return len(calls) > 0 && hasCancelledCall(t, calls[0])
}

// findSagaCaller returns the workflow that has called t, if that is inside a saga and can still get the
// outcome of t. A workflow that has died or was killed gets it when it is retried or cancelled. The
// result lacks its payload.
func (m *Machine) findSagaCaller(t *Task) *Task {
	if !t.IsChild() {
		return nil
	}
	caller := m.tasks.Head(t.Extras.Follows)
	if caller == nil || caller.Saga == NoSaga {
		return nil
	}
	if caller.Steps().FindCall(t.ID) == nil && m.findDelayedCaller(t) == nil {
		return nil
	}
	return caller
}

// isStoppingForSaga reports whether t has to stop only because the saga that has called it is ending.
// A child that is inside a saga of its own does not count.
func (m *Machine) isStoppingForSaga(t *Task) bool {
	return t.Reason == ReasonCaller && t.Saga == NoSaga && m.findSagaCaller(t) != nil
}

// hasCancelledCaller reports whether the workflow of the child task t is cancelled, and waits for t before
// it compensates.
func (m *Machine) hasCancelledCaller(t *Task) bool {
	caller, w := m.findWaitingCaller(t.Extras.Follows, t.ID)
	return w != nil && hasCancelledCall(caller, w)
}

// reviveStoppedChild is called when a cancelled saga finds that its child task t has finished or is
// stopping. It lets t run again if an earlier kill or death has left work to undo, and reports whether it does.
func (m *Machine) reviveStoppedChild(t *Task) bool {
	if t.State == Cancelled && t.Reason == ReasonCaller && mustRepeatForSaga(t) {
		isRetried := m.retryOne(t, retryOptions{ignoreDependencies: true}) == Accepted
		if isRetried {
			m.markSpared(t.ID)
		}
		return isRetried
	}
	return m.cancelStoppedSaga(t, ReasonCaller)
}

// graceOfStoppingChildren returns for how long a workflow has to wait at most, because the attempt with
// this fence has cancelled running child tasks inside a saga. It returns 0 if no such child is running
// any more.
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

// latestCancelledCalls returns the steps of the calls that t's last attempt has cancelled inside a saga, if
// t may still be delayed for them. No handler has seen these steps yet.
func latestCancelledCalls(t *Task) (calls []Step) {
	if t.Saga == NoSaga || t.State != Scheduled || t.Steps().Parked || t.IsBlocked() || len(t.Ended) == 0 {
		return nil
	}
	last := t.Ended[len(t.Ended)-1]
	for _, d := range t.Steps().AddedSince(last.Fence) {
		if d.Kind == StepCall && d.Fence == last.Fence && last.Cause == CauseParked {
			calls = append(calls, d)
		}
	}
	return calls
}

// findDelayedCaller returns the workflow that graceOfStoppingChildren has delayed after it has cancelled
// child, or nil.
func (m *Machine) findDelayedCaller(child *Task) *Task {
	if !m.atLevel(feature.Compensations) || m.searchIndex.HasFinished(child.Extras.Follows) {
		return nil
	}
	t, ok := m.tasks.Get(child.Extras.Follows)
	if !ok || !slices.ContainsFunc(latestCancelledCalls(t), func(d Step) bool { return d.Task == child.ID }) {
		return nil
	}
	return t
}

// releaseCallerOfStoppedChild is called when a child task has left its worker. It ends the delay of
// graceOfStoppingChildren after the last such child.
func (m *Machine) releaseCallerOfStoppedChild(child *Task) {
	old := m.findDelayedCaller(child)
	if old == nil {
		return
	}
	q := m.queueStates[old.Queue]
	if child.State == Succeeded || mustRepeatForSaga(child) {
		t := *old
		reopenCalls(&t, func(id uint64) bool { return id == child.ID })
		steps := t.Steps()
		m.fireDueTimers(steps) // as if the child had finished during the attempt
		m.recordChildOutcomeAsStep(steps, steps.FindCall(child.ID), child)
		q.updateRequiredWorkerFeatures(&t)
		m.put(q, old, &t)
		old = &t
	}
	if m.graceOfStoppingChildren(old, old.Ended[len(old.Ended)-1].Fence) == 0 {
		m.emit(Event{Kind: TaskReady, Task: m.reschedule(q, old, m.now)})
	}
}

// reopenCallsOfStoppingChildren is called before t is cancelled or killed, which ends its delay. t then
// waits for those children like for its others. t must be a copy of the stored task.
func (m *Machine) reopenCallsOfStoppingChildren(t *Task) {
	reopenCalls(t, func(id uint64) bool {
		child := m.tasks.Head(id)
		return child != nil && child.IsHeldBySession() && child.Extras.CancelSignal == ""
	})
}

// reopenCalls lets t wait again for those children of latestCancelledCalls that are selected. If there
// are any, t gets its own copy of the steps, without a kept handler. t must be a copy of the stored task.
func reopenCalls(t *Task, isSelected func(child uint64) bool) {
	s := t.Steps()
	calls, reopened := slices.Clone(s.Calls), make(map[uint64]bool)
	for _, d := range latestCancelledCalls(t) {
		if isSelected(d.Task) {
			calls = append(calls, d.Ends)
			reopened[d.Task] = true
		}
	}
	if len(reopened) == 0 {
		return
	}
	slices.SortFunc(calls, func(a, b *Wait) int { return cmp.Compare(a.Task, b.Task) })
	done := slices.DeleteFunc(slices.Clone(s.Done), func(d Step) bool { return d.Kind == StepCall && reopened[d.Task] })
	t.ReplaceSteps(done, slices.Concat(s.Waits, calls))
}
