package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A handler that is interrupted cannot tell whether its last request has had its effect. So a saga that is
// about to compensate treats a running child task like a step: the child finishes its attempt, and the saga
// keeps waiting for it. Options.Spared marks such a child. If its attempt ends without an outcome, the child
// is cancelled, so that neither its retries nor its waits delay the compensations. Only a child that was cut
// off gets more attempts (see task_cut_off.go).

// isPlainChild reports whether t is a child task that cannot clean up after itself, because it has neither an
// open saga nor a cancel signal.
func isPlainChild(t *Task) bool {
	return t.IsChild() && t.Saga == NoSaga && t.Extras.CancelSignal == ""
}

// spareChild is called for an unfinished child task that its saga gives up in order to compensate. It
// reports whether the child continues for now.
func (m *Machine) spareChild(child *Task) bool {
	continues := mustRepeatForSaga(child) || (child.IsHeldBySession() && (child.Spared || isPlainChild(child)))
	if continues && !child.Spared {
		old, _ := m.tasks.Get(child.ID)
		q, t := m.queueStates[old.Queue], *old
		q.editOptions(&t, func(o *Options) { o.Spared = true })
		m.put(q, old, &t)
	}
	return continues
}

// mayChildContinue reports whether an unfinished child task continues, for which its workflow caller has the
// wait w.
func (m *Machine) mayChildContinue(caller *Task, w *Wait, child *Task) bool {
	isGivenUp := child.Spared || hasCancelledCall(caller, w)
	return !isGivenUp || m.spareChild(child)
}

// spareChildren returns the waits that the workflow t may cancel, of those that its attempt has asked to.
// If it has left out a child task, t must stay suspended until something arrives.
func (m *Machine) spareChildren(t *Task, cancel []*fsmpb.Park) (others []*fsmpb.Park, hasSpared bool) {
	if t.Saga == NoSaga {
		return cancel, false
	}
	others = slices.DeleteFunc(slices.Clone(cancel), func(p *fsmpb.Park) bool {
		w := t.Steps().FindWait(waitKey(p))
		if !p.GetLetFinish() || w == nil || w.Kind != StepCall || m.searchIndex.HasFinished(w.Task) {
			return false
		}
		child := m.tasks.Head(w.Task)
		return child != nil && !child.Cancelling() && m.spareChild(child)
	})
	return others, len(others) < len(cancel)
}

// reconcileAfterSparedAttempt plans the cancellation of the spared child task t, if it has just left its
// worker without an outcome. old is its previous record, or nil.
func (m *Machine) reconcileAfterSparedAttempt(old, t *Task) {
	if old != nil && old.IsHeldBySession() && !t.IsHeldBySession() && t.Unfinished() && !t.Cancelling() {
		m.childTasks.enqueueChildReconciliation(t.ID, 0)
	}
}
