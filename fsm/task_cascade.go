package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// When a workflow finishes, moves, or starts after a retry, the change cascades to its child tasks.
// Each child gets a visit, which is a check of whether the child must be cancelled, retried or
// updated. A visit may plan visits of that child's own children. Visits are charged to the log
// entry's work budget, and ticks continue the rest (S36).
//
// A visit uses only the current states of the child and of its caller. The order of visits
// therefore does not matter, and neither do changes since they were planned.
// childTaskState.childrenToReconcile stores the id of the caller if the visit may retry the child, and
// otherwise 0.

// maxAncestors bounds a walk from a task up through its callers.
const maxAncestors = 64

// childTaskAction is a planned action on a child task or its caller, caused by a change of another
// task. The actions run in order after the command, so that no state transition starts inside
// another.
type childTaskAction struct {
	action childActionKind
	taskID uint64
}

type childActionKind uint8

const (
	actionReconcileChild childActionKind = iota

	// The remaining actions are used only below feature level 5.
	actionCancelChild   // the child's caller no longer waits for it
	actionUnblockChild  // the concurrency limit of the child's group lets it start
	actionRetryChildren // the task is a retried workflow, whose failed children must be retried too
)

// enqueueChildCancellations plans the cancellation of the child tasks of these calls.
func (m *Machine) enqueueChildCancellations(childWaits []*Wait) {
	for _, w := range childWaits {
		if m.atLevel(feature.Cascades) {
			m.childTasks.enqueueChildReconciliation(w.Task, 0)
		} else {
			m.childTasks.pendingActions = append(m.childTasks.pendingActions, childTaskAction{actionCancelChild, w.Task})
		}
	}
}

// resumeChildren plans to retry the failed child tasks of a retried workflow, when that workflow
// first starts. The children are retried only then, so that anything that delayed the workflow also
// delays them: a start delay, its position in an ordered queue, or its own group's concurrency
// limit.
func (m *Machine) resumeChildren(caller *Task) {
	m.copyLimitsToChildren(caller)
	m.spendBudget(len(caller.Steps().Calls) / itemsScannedPerBudgetUnit)
	for _, w := range caller.Steps().Calls {
		m.childTasks.enqueueChildReconciliation(w.Task, caller.ID)
	}
}

// updateOrderingExemptionInSubtree recomputes TaskExtras.Nested for t, and plans the same for all its
// descendants. That flag lets a child task run in the turn of a calling workflow with the same
// queue and concurrency key.
func (m *Machine) updateOrderingExemptionInSubtree(t *Task) {
	if !m.atLevel(feature.Cascades) {
		return
	}
	m.updateKeyOrderExemption(t)
	m.spendBudget(len(t.Steps().Calls) / itemsScannedPerBudgetUnit)
	for _, w := range t.Steps().Calls {
		retryingCallerID, _ := m.childTasks.childrenToReconcile.Get(w.Task)
		m.childTasks.enqueueChildReconciliation(w.Task, retryingCallerID)
	}
}

// runChildTaskActions performs the actions on child tasks that the last command has planned. They
// run right away, as far as the work budget allows, so that the cancellation or retry of a small
// workflow never waits behind that of a large one.
func (m *Machine) runChildTaskActions() {
	for i := 0; i < len(m.childTasks.pendingActions); i++ { // the slice grows during the loop
		if work := m.childTasks.pendingActions[i]; work.action != actionReconcileChild {
			m.runChildTaskActionBelowLevel5(work)
		} else if m.workBudget > 0 || base.Mutated("S36") {
			m.reconcileChildWithWorkflow(work.taskID)
		}
	}
	m.childTasks.pendingActions = nil
}

// reconcilePendingChildren performs the pending checks of child tasks against their callers (see enqueueChildReconciliation),
// within the log entry's work budget. The newest task comes first, so that a tree is walked depth
// first and few checks are pending at a time.
func (m *Machine) reconcilePendingChildren() {
	planned := len(m.childTasks.pendingActions)
	for m.workBudget > 0 && m.childTasks.childrenToReconcile.Len() > 0 {
		id, _, _ := m.childTasks.childrenToReconcile.Max()
		m.reconcileChildWithWorkflow(id)
	}
	m.childTasks.pendingActions = m.childTasks.pendingActions[:planned] // otherwise runChildTaskActions would exceed the tick's share of the budget
}

// reconcileChildBeforeStart is called before the child task t starts. If a check against the caller
// (see enqueueChildReconciliation) is pending for t or for one of its ancestors, it performs that check, which could
// cancel t (S14). It reports whether there was such a check.
func (m *Machine) reconcileChildBeforeStart(t *Task) bool {
	for n := 0; m.childTasks.childrenToReconcile.Len() > 0 && t != nil && t.IsChild() && n < maxAncestors; n++ {
		if m.reconcileChildWithWorkflow(t.ID) {
			return true
		}
		t, _ = m.findWaitingCaller(t.Extras.Follows, t.ID)
	}
	return false
}

// reconcileChildWithWorkflow checks a child task against its calling workflow, if enqueueChildReconciliation has queued such a
// check, and reports whether it had. An unfinished child that the workflow no longer waits for is
// stopped. A finished child of a retried workflow is passed to retryChildOrDeliverOutcome.
func (m *Machine) reconcileChildWithWorkflow(id uint64) bool {
	retryingCallerID, planned := m.childTasks.childrenToReconcile.Delete(id)
	if !planned {
		return false
	}
	m.workBudget--
	m.childTasks.reconciledChildCount++
	t, ok := m.tasks.Get(id)
	if !ok || t.State.Terminal() || t.Cancelling() {
		if caller, w := m.findWaitingCaller(retryingCallerID, id); w != nil && caller.Attempts > 0 {
			m.retryChildOrDeliverOutcome(caller, w, t)
		}
	} else if _, w := m.findWaitingCaller(t.Extras.Follows, id); w != nil {
		m.updateOrderingExemptionInSubtree(t)
	} else {
		m.stopAbandonedChild(t)
	}
	return true
}

// retryChildOrDeliverOutcome handles a child task that a retried workflow waits for (S25).
//   - If the child has succeeded, was removed (child is nil) or cannot be retried, the workflow
//     gets its outcome.
//   - If the child is still stopping, it is handled again when it has stopped.
//   - Otherwise the child is retried. If its queue has no capacity, that retry is postponed.
func (m *Machine) retryChildOrDeliverOutcome(caller *Task, w *Wait, child *Task) {
	if child == nil || child.State == Succeeded || m.retryOutcome(child) == Forgotten || m.isMissingChildResult(child, "") {
		m.deliverChildOutcome(caller, w, child)
		return
	}
	m.setRetryAfterChildStops(caller, w, child.Cancelling())
	q, size := m.queueStates[child.Queue], m.bytesAfterRetryOrMove(child)
	switch reason := m.childHoldReason(capacityWaitListKey{child.Queue, child.Depth()}, queueLength{1, size}, m.admission.scarceResource); {
	case child.Cancelling():
	case reason == NotHeld, !child.IsChild(), m.mayDeadlockOnCapacity(caller, child.Queue):
		m.retryTask(q, child, retryOptions{})
	default:
		t := *child
		t.EditExtras().Deferral = &fsmpb.DeferralRecord{What: &fsmpb.Deferral{Reason: uint32(reason), Queue: t.Queue, Bytes: size}}
		m.put(q, child, &t)
	}
}

// setRetryAfterChildStops sets w.Resume in the stored caller. That flag marks a child task that is still
// stopping, and must be retried when it has stopped.
func (m *Machine) setRetryAfterChildStops(caller *Task, w *Wait, resume bool) {
	if w.Resume == resume {
		return
	}
	t := *caller
	s := t.EditSteps()
	s.Calls = slices.Clone(s.Calls)
	s.SetResume(slices.Index(s.Calls, w), resume)
	m.put(m.queueStates[t.Queue], caller, &t)
}
