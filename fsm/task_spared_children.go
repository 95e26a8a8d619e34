package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A saga that is about to compensate gives up its child tasks, but keeps waiting for the outcomes of those
// that have started. Options.Spared marks such a child.
//
// A handler that is interrupted cannot tell whether its last request has had its effect. So a running child
// is treated like a step, and finishes its attempt. If that attempt ends without an outcome, the child is
// cancelled, so that neither its retries nor its waits delay the compensations. Only a child that was cut off
// gets more attempts (see task_cut_off.go). A child with a saga of its own is cancelled, and compensates first.

// isPlainChild reports whether t is a child task that cannot clean up after itself, because it has neither an
// open saga nor a cancel signal.
func isPlainChild(t *Task) bool {
	return t.IsChild() && t.Saga == NoSaga && t.Extras.CancelSignal == ""
}

// continuesForSaga reports whether an unfinished child task goes on when its saga gives it up.
func continuesForSaga(child *Task) bool {
	return isPlainChild(child) && (child.CutOff || child.IsHeldBySession())
}

// markSpared marks the child task with this ID.
func (m *Machine) markSpared(id uint64) {
	if old, _ := m.tasks.Get(id); !old.Spared {
		q, t := m.queueStates[old.Queue], *old
		q.editOptions(&t, func(o *Options) { o.Spared = true })
		m.put(q, old, &t)
	}
}

// mayChildContinue reports whether an unfinished child task continues, for which its workflow caller has the
// wait w.
func (m *Machine) mayChildContinue(caller *Task, w *Wait, child *Task) bool {
	if !child.Spared && !hasCancelledCall(caller, w) {
		return true
	}
	if !continuesForSaga(child) {
		return false
	}
	m.markSpared(child.ID)
	return true
}

// isLeftToSaga reports whether a bulk cancellation leaves an unfinished child task to the saga that has given
// it up. A filter easily matches a workflow together with its children, which inherit its labels.
func (m *Machine) isLeftToSaga(t *Task) bool {
	return continuesForSaga(t) && (t.Spared || m.hasCancelledCaller(t))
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
		if child == nil || child.Spared {
			return child != nil
		}
		hasStarted := child.Attempts > 0 || child.CutOff || child.IsWorkflow()
		if !hasStarted || !child.IsChild() || child.Cancelling() || child.Extras.CancelSignal != "" {
			return false
		}
		m.markSpared(child.ID)
		m.childTasks.enqueueChildReconciliation(child.ID, 0)
		return true
	})
	return others, len(others) < len(cancel)
}

// isHalfDone reports whether the child task t has been cancelled with work that no compensation covers: its
// saga compensates only a child that has succeeded.
func (m *Machine) isHalfDone(t *Task) bool {
	if t.State != Cancelled || !isPlainChild(t) || m.findSagaCaller(t) == nil {
		return false
	}
	isWork := func(d Step) bool { return d.Kind == StepRun || d.Kind == StepCall }
	return len(t.Steps().Calls) > 0 || slices.ContainsFunc(t.Steps().Done, isWork)
}

// reconcileAfterSparedAttempt plans the cancellation of the spared child task t, if it has just left its
// worker without an outcome. old is its previous record, or nil.
func (m *Machine) reconcileAfterSparedAttempt(old, t *Task) {
	if old != nil && old.IsHeldBySession() && !t.IsHeldBySession() && t.Unfinished() && !t.Cancelling() {
		m.childTasks.enqueueChildReconciliation(t.ID, 0)
	}
}
