package fsm

import (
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

// hasCancelledCaller reports whether the workflow of the child task t is cancelled, and waits for t before
// it compensates.
func (m *Machine) hasCancelledCaller(t *Task) bool {
	caller, w := m.findWaitingCaller(t.Extras.Follows, t.ID)
	return w != nil && hasCancelledCall(caller, w)
}

// isStoppingForSaga reports whether t has to stop only because the saga that has called it is ending, and
// whether that saga waits for t. A child that compensates by itself does not count.
func (m *Machine) isStoppingForSaga(t *Task) bool {
	if !t.IsChild() || t.Reason != ReasonCaller || t.MustCompensate() || t.AfterKill != 0 {
		return false
	}
	caller, _ := m.findDelayedCaller(t)
	return caller != nil || m.hasCancelledCaller(t)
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

// findDelayedCaller returns the workflow that graceOfStoppingChildren has delayed after it has cancelled
// child, and the index of that call in its recorded steps. It returns nil if there is none.
func (m *Machine) findDelayedCaller(child *Task) (*Task, int) {
	if !m.atLevel(feature.Compensations) || m.searchIndex.HasFinished(child.Extras.Follows) {
		return nil, 0
	}
	t, ok := m.tasks.Get(child.Extras.Follows)
	if !ok || t.Saga == NoSaga || t.State != Scheduled || t.Steps().Parked || t.IsBlocked() || len(t.Ended) == 0 {
		return nil, 0
	}
	last := t.Ended[len(t.Ended)-1]
	latest := t.Steps().AddedSince(last.Fence)
	i := slices.IndexFunc(latest, func(d Step) bool { return d.Task == child.ID && d.Fence == last.Fence })
	if last.Cause != CauseParked || i < 0 {
		return nil, 0
	}
	return t, len(t.Steps().Done) - len(latest) + i
}

// releaseCallerOfStoppedChild is called when a child task has left its worker. It ends the delay of
// graceOfStoppingChildren after the last such child.
func (m *Machine) releaseCallerOfStoppedChild(child *Task) {
	t, call := m.findDelayedCaller(child)
	if t == nil {
		return
	}
	if child.State == Succeeded {
		t = m.replaceCancelledCall(t, call, child)
	}
	if m.graceOfStoppingChildren(t, t.Ended[len(t.Ended)-1].Fence) == 0 {
		m.emit(Event{Kind: TaskReady, Task: m.reschedule(m.queueStates[t.Queue], t, m.now)})
	}
}

// replaceCancelledCall gives a delayed workflow the result of a child task, as if that had arrived during
// the attempt that has cancelled it. call is the index of the step that says "cancelled", which no handler
// has seen yet. replaceCancelledCall returns the workflow's new record.
func (m *Machine) replaceCancelledCall(old *Task, call int, child *Task) *Task {
	q, t, s := m.queueStates[old.Queue], *old, old.Steps()
	w := s.Done[call].Ends
	steps := t.ReplaceSteps(slices.Delete(slices.Clone(s.Done), call, call+1), slices.Concat(s.Waits, s.Calls, []*Wait{w})) // also forgets a kept handler
	m.fireDueTimers(steps)
	m.recordChildOutcomeAsStep(steps, w, child)
	q.updateRequiredWorkerFeatures(&t)
	m.put(q, old, &t)
	return &t
}
