package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A crash, a shutdown or a timeout can cut an attempt off between an effect and its record. A retry
// repeats that work under the same key. A cancellation would skip it, and its saga would then lack a
// compensation. So Options.CutOff marks such a task:
//
//   - A saga's compensating run first repeats the steps that may have been running. If they keep failing,
//     the task becomes Dead.
//   - A child task that is no workflow runs to its end, whichever way its saga cancels it. Its timeouts
//     do not count, because a saga must be able to give up a child that hangs.
//
// The mark outlasts failed attempts, because an error says nothing about an earlier call. A suspension
// removes it, since no step is then in progress. So does an operator who kills the compensating task,
// or cancels it again when it is Dead.

// markCutOff is called before the attempt of t ends at an unknown point. t must be a copy of the stored
// task.
func (m *Machine) markCutOff(q *queueState, t *Task) {
	if t.CutOff || !m.atLevel(feature.Compensations) || (t.Saga == NoSaga && m.findSagaCaller(t) == nil) {
		return
	}
	if t.MustCompensate() && t.Fence > t.Steps().Find(CancellationKey).LastFence {
		return // the attempt has run only compensations, which the next one repeats anyway
	}
	q.editOptions(t, func(o *Options) { o.CutOff = true })
}

// clearCutOff removes the mark. t must be a copy of the stored task.
func (q *queueState) clearCutOff(t *Task) {
	if t.CutOff {
		q.editOptions(t, func(o *Options) { o.CutOff = false })
	}
}

// clearCutOffAtSuspension removes the mark, unless a step waits for its next try. A compensating run
// keeps the mark, because it may be suspended before it has got to the marked steps.
func (q *queueState) clearCutOffAtSuspension(t *Task) {
	isBackoff := func(w *Wait) bool { return w.Kind == StepBackoff }
	if t.CutOff && !t.MustCompensate() && !slices.ContainsFunc(t.Steps().Waits, isBackoff) {
		q.clearCutOff(t)
	}
}

// hasOutlastedTimeout reports whether the attempt of the Stopping saga t may have been interrupted by its
// timeout, which the task's deadline limits. A worker applies that timeout also to a step that goes on
// after a cancellation.
func (m *Machine) hasOutlastedTimeout(t *Task) bool {
	return t.Saga != NoSaga && (t.StopCause == CauseTimedOut || t.Saga == SagaExpired || m.now >= base.AddTime(t.StartedAt, t.Timeout))
}

// mayReportUnfinishedWork reports whether a worker's report on the Stopping task t may lack the outcome of
// its work. A worker that shuts down interrupts even the steps of a saga. And a worker gives up the handler of a
// cancelled child task after StopGrace at the earliest, although that handler may only be slow.
func (m *Machine) mayReportUnfinishedWork(t *Task) bool {
	if s := m.sessions.statesByID[t.Session]; s != nil && s.rec.Draining {
		return true
	}
	stoppedAt := t.Deadline - stopGrace(t, m.queueStates[t.Queue].rec.settings)
	return t.Saga == NoSaga && t.StopCause == CauseCancelled && m.now-stoppedAt >= StopGrace
}

// mustRepeatForSaga reports whether t is a child task that its saga does not cancel.
func mustRepeatForSaga(t *Task) bool {
	return t.CutOff && t.IsChild() && !t.IsWorkflow() && t.Extras.CancelSignal == ""
}

// spareCutOffChildren returns the waits that the workflow t may cancel, of those that its attempt has
// asked to. If it has left out a child task, t must stay suspended until something arrives.
func (m *Machine) spareCutOffChildren(t *Task, cancel []*fsmpb.Park) (others []*fsmpb.Park, hasSpared bool) {
	if t.Saga == NoSaga {
		return cancel, false
	}
	others = slices.DeleteFunc(slices.Clone(cancel), func(p *fsmpb.Park) bool {
		w := t.Steps().FindWait(waitKey(p))
		if w == nil || w.Kind != StepCall || m.searchIndex.HasFinished(w.Task) {
			return false
		}
		child := m.tasks.Head(w.Task)
		return child != nil && mustRepeatForSaga(child) && !child.Cancelling()
	})
	return others, len(others) < len(cancel)
}

// giveUpCutOffSteps lets the task with this ID compensate without repeating any step.
func (m *Machine) giveUpCutOffSteps(id uint64) {
	old, _ := m.tasks.Get(id)
	q, t := m.queueStates[old.Queue], *old
	q.clearCutOff(&t)
	m.put(q, old, &t)
}
