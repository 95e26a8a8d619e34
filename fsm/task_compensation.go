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
//
// A handler adds a compensation only for work whose success is recorded. task_compensation_children.go
// and task_cut_off.go see to it that the history has the work that was in progress.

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
	m.reopenCallsOfStoppingChildren(t)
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

// cancelStoppedSaga makes a workflow compensate that has died or was killed inside a saga, and reports
// whether it does. It cannot if a retry would be rejected, for example because a later task has its unique key.
func (m *Machine) cancelStoppedSaga(t *Task, reason string) bool {
	if t.Saga != NoSaga && t.State == Stopping && t.AfterKill != 0 {
		q, cancelled := m.queueStates[t.Queue], *t
		q.editOptions(&cancelled, func(o *Options) { o.AfterKill = 0 })
		cancelled.SetReason(reason)
		m.beginCompensation(q, &cancelled, SagaCancelled, reason)
		m.put(q, t, &cancelled)
		return true
	}
	hasStopped := t.State == Dead || (t.State == Cancelled && t.AfterKill != 0)
	if t.Saga == NoSaga || !hasStopped || m.retryOne(t, retryOptions{ignoreDependencies: true}) != Accepted {
		return false
	}
	m.cancelRetriedSaga(t.ID, reason)
	return true
}
