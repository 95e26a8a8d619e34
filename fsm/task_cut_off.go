package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A crash, a shutdown or a timeout can cut an attempt off between an effect and its record. A retry
// repeats that work under the same key. A cancellation would skip it, and its saga would then lack a
// compensation. So Options.CutOff marks such a task:
//
//   - A saga's compensating run first repeats the steps that may have been running. If they keep failing,
//     the task becomes Dead.
//   - A child task without a saga of its own runs to its end or its next wait before its parent's saga
//     compensates, unless it has lost a race. If it keeps failing, it becomes Dead.
//
// The mark outlasts failed attempts, because an error says nothing about an earlier call. A suspension
// or a restart removes it, since no step is then in progress. So does an operator who kills the
// compensating task, or cancels it again when it is Dead.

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

// hasOutlastedTimeout reports whether the attempt of the Stopping task t may have been interrupted by its
// timeout, which the task's deadline limits. A worker applies that timeout also to a saga's step that goes
// on after a cancellation.
func (m *Machine) hasOutlastedTimeout(t *Task) bool {
	return t.StopCause == CauseTimedOut || t.Saga == SagaExpired || (t.Saga != NoSaga && m.now >= base.AddTime(t.StartedAt, t.Timeout))
}

// mayReportUnfinishedWork reports whether a worker's report on the Stopping task t may lack the outcome of
// its work. A worker that shuts down interrupts even the steps of a saga. A child task can be interrupted
// after its effect, if it loses a race, its workflow dies or it is cancelled by itself.
func (m *Machine) mayReportUnfinishedWork(t *Task) bool {
	if s := m.sessions.statesByID[t.Session]; s != nil && s.rec.Draining {
		return true
	}
	return t.Saga == NoSaga && t.StopCause == CauseCancelled
}

// mustRepeatForSaga reports whether t is a child task that runs again before its saga compensates.
func mustRepeatForSaga(t *Task) bool {
	return t.CutOff && isPlainChild(t)
}

// giveUpCutOffSteps lets the task with this ID compensate without repeating any step.
func (m *Machine) giveUpCutOffSteps(id uint64) {
	old, _ := m.tasks.Get(id)
	q, t := m.queueStates[old.Queue], *old
	q.clearCutOff(&t)
	m.put(q, old, &t)
}
