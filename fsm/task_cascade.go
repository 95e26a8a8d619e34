package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// When a workflow finishes, moves to another queue, or starts after a retry, the change cascades to
// its child tasks. Each child is reconciled with the workflow, which means that it is cancelled,
// retried or updated as the workflow's state requires. That may queue the reconciliation of the
// child's own children. To bound the work per log entry, each reconciliation is charged to the
// entry's budget, and ticks continue the rest (S36).
//
// A reconciliation uses only the current states of the child and of its workflow. The order of
// reconciliations therefore does not matter, and neither do changes since they were queued.
// childTaskState.childrenToReconcile stores the ID of the workflow if the child may be retried, or
// if the workflow needs its outcome to compensate, and otherwise 0.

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

	// actionCancelChild cancels a child task that its workflow no longer waits for. This action and
	// the next two are used only below feature level 5.
	actionCancelChild
	// actionUnblockChild lets a child task start that its group's concurrency limit has blocked.
	actionUnblockChild
	// actionRetryChildren retries the failed child tasks of a workflow that was retried.
	actionRetryChildren
)

// enqueueChildCancellations queues the cancellation of the child tasks in childWaits, which their
// workflow no longer waits for.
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
	m.resumeCompensationsBelow(caller)
}

// updateOrderingExemptionInSubtree recomputes TaskExtras.Nested for t, and queues the same for all
// its descendants. The flag is set while a started workflow with the same queue and concurrency key
// waits for the task. The task then takes that workflow's place in the key's order, instead of
// waiting behind it.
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

// reconcilePendingChildren cancels, retries or updates the child tasks that are queued for a check
// against their workflows, until the log entry's work budget is used up. The newest task comes
// first, so that a tree of tasks is walked depth first and few checks are pending at a time.
func (m *Machine) reconcilePendingChildren() {
	planned := len(m.childTasks.pendingActions)
	for m.workBudget > 0 && m.childTasks.childrenToReconcile.Len() > 0 {
		id, _, _ := m.childTasks.childrenToReconcile.Max()
		m.reconcileChildWithWorkflow(id)
	}
	// Discard the actions that the loop has queued. Otherwise runChildTaskActions would perform
	// them, and exceed the tick's share of the budget. The children remain in childrenToReconcile.
	m.childTasks.pendingActions = m.childTasks.pendingActions[:planned]
}

// reconcileChildBeforeStart keeps the child task t from starting while its cancellation is still
// queued (S14). It looks for the nearest task, among t and the workflows above it, that has yet to
// be reconciled with its calling workflow. It reconciles that task, which may cancel it, and
// reports whether it has found one.
func (m *Machine) reconcileChildBeforeStart(t *Task) bool {
	for n := 0; m.childTasks.childrenToReconcile.Len() > 0 && t != nil && t.IsChild() && n < maxAncestors; n++ {
		if m.reconcileChildWithWorkflow(t.ID) {
			return true
		}
		t, _ = m.findWaitingCaller(t.Extras.Follows, t.ID)
	}
	return false
}

// reconcileChildWithWorkflow brings a child task in line with the state of the workflow that
// started it. It returns false, and does nothing, unless the child is queued for this check.
//   - An unfinished child is stopped if the workflow no longer waits for it. Otherwise its
//     exemption from the order of its concurrency key is recomputed.
//   - A finished child of a retried workflow is retried, or its outcome is delivered to the
//     workflow. A child that is being cancelled is handled in that way once it has stopped.
//   - A failed child that a retried workflow has continued without only finishes its compensations.
//   - A workflow that is about to compensate stops or spares its children, and waits for their outcomes.
func (m *Machine) reconcileChildWithWorkflow(id uint64) bool {
	retryingCallerID, planned := m.childTasks.childrenToReconcile.Delete(id)
	if !planned {
		return false
	}
	m.workBudget--
	m.childTasks.reconciledChildCount++
	t, ok := m.tasks.Get(id)
	if ok && t.Unfinished() && m.mustStopWithKilledCaller(t) {
		m.killTask(m.queueStates[t.Queue], t, Cancelled, ReasonCaller)
	} else if !ok || t.State.Terminal() || t.Cancelling() {
		switch caller, w := m.findWaitingCaller(retryingCallerID, id); {
		case w == nil:
			if ok && retryingCallerID != 0 {
				m.resumeCompensations(t)
			}
		case hasCancelledCall(caller, w):
			if !ok || (!m.reviveStoppedChild(t) && t.State.Terminal()) {
				m.deliverChildOutcome(caller, w, t)
			}
		case caller.Attempts > 0:
			m.retryChildOrDeliverOutcome(caller, w, t)
		}
	} else if caller, w := m.findWaitingCaller(t.Extras.Follows, id); w != nil && m.mayChildContinue(caller, w, t) {
		t, _ = m.tasks.Get(id)
		m.updateOrderingExemptionInSubtree(t)
	} else {
		m.stopAbandonedChild(t)
	}
	// A child that is being cancelled may still run, in order to compensate.
	if t, ok = m.tasks.Get(id); ok && t.Cancelling() && m.atLevel(feature.Compensations) {
		m.updateOrderingExemptionInSubtree(t)
	}
	return true
}

// mustStopWithKilledCaller reports whether the unfinished child task t has to be cancelled without
// compensating, because its workflow was killed while it waited for t. A child with a cancel signal
// gets that signal in any case.
func (m *Machine) mustStopWithKilledCaller(t *Task) bool {
	if !m.atLevel(feature.Compensations) || t.AfterKill != 0 || t.Broadcast() != nil || t.Extras.CancelSignal != "" {
		return false
	}
	caller := m.tasks.Head(t.Extras.Follows)
	return caller != nil && caller.AfterKill != 0 && caller.Steps().FindCall(t.ID) != nil
}

// retryChildOrDeliverOutcome handles a child task that a retried workflow waits for (S25).
//   - If the child has succeeded, was removed (child is nil) or cannot be retried, the workflow
//     gets its outcome.
//   - If the child is still stopping, it is handled again when it has stopped.
//   - Otherwise the child is retried. If its queue has no capacity, that retry is postponed.
func (m *Machine) retryChildOrDeliverOutcome(caller *Task, w *Wait, child *Task) {
	if child == nil || child.State == Succeeded || m.retryOutcome(child) == Forgotten || m.isMissingChildResult(child, Redo{}) {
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

// setRetryAfterChildStops sets or clears the Resume flag of w, which is the workflow caller's wait
// for a child task, and stores the workflow. The flag means that the child is still stopping, and
// must be retried once it has stopped.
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
