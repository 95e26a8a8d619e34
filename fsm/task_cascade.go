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
// childTaskState.pendingVisits stores the id of the caller if the visit may retry the child, and
// otherwise 0.

// maxAncestors bounds a walk from a task up through its callers.
const maxAncestors = 64

// childTaskAction is a planned action on a child task or its caller, caused by a change of another
// task. The actions run in order after the command, so that no state transition starts inside
// another.
type childTaskAction struct {
	action callAction
	task   uint64
}

type callAction uint8

const (
	actionVisitChild callAction = iota

	// The remaining actions are used only below feature level 5.
	actionCancelChild  // the child's caller no longer waits for it
	actionReleaseChild // the concurrency limit of the child's group lets it start
	actionResumeCalls  // the task is a retried workflow, whose failed children must be retried too
)

// abandonCalls plans the cancellation of the child tasks of these calls.
func (m *Machine) abandonCalls(calls []*Wait) {
	for _, w := range calls {
		if m.atLevel(feature.Cascades) {
			m.childTasks.planVisit(w.Task, 0)
		} else {
			m.childTasks.work = append(m.childTasks.work, childTaskAction{actionCancelChild, w.Task})
		}
	}
}

// resumeChildren plans to retry the failed child tasks of a retried workflow, when that workflow
// first starts. The children are retried only then, so that anything that delayed the workflow also
// delays them: a start delay, its position in an ordered queue, or its own group's concurrency
// limit.
func (m *Machine) resumeChildren(caller *Task) {
	m.copyLimitsToChildren(caller)
	m.spendBudget(len(caller.Steps().Calls) / partsPerTransition)
	for _, w := range caller.Steps().Calls {
		m.childTasks.planVisit(w.Task, caller.ID)
	}
}

// updateNestedInSubtree recomputes TaskExtras.Nested for t, and plans the same for all its
// descendants. That flag lets a child task run in the turn of a calling workflow with the same
// queue and concurrency key.
func (m *Machine) updateNestedInSubtree(t *Task) {
	if !m.atLevel(feature.Cascades) {
		return
	}
	m.updateNested(t)
	m.spendBudget(len(t.Steps().Calls) / partsPerTransition)
	for _, w := range t.Steps().Calls {
		resumer, _ := m.childTasks.pendingVisits.Get(w.Task)
		m.childTasks.planVisit(w.Task, resumer)
	}
}

// runChildTaskActions performs the actions on child tasks that the last command has planned. They
// run right away, as far as the work budget allows, so that the cancellation or retry of a small
// workflow never waits behind that of a large one.
func (m *Machine) runChildTaskActions() {
	for i := 0; i < len(m.childTasks.work); i++ { // the slice grows during the loop
		if work := m.childTasks.work[i]; work.action != actionVisitChild {
			m.runChildTaskActionLevel4(work)
		} else if m.budget > 0 || base.Mutated("S36") {
			m.visitChild(work.task)
		}
	}
	m.childTasks.work = nil
}

// continueVisits performs the pending checks of child tasks against their callers (see planVisit),
// within the log entry's work budget. The newest task comes first, so that a tree is walked depth
// first and few checks are pending at a time.
func (m *Machine) continueVisits() {
	planned := len(m.childTasks.work)
	for m.budget > 0 && m.childTasks.pendingVisits.Len() > 0 {
		id, _, _ := m.childTasks.pendingVisits.Max()
		m.visitChild(id)
	}
	m.childTasks.work = m.childTasks.work[:planned] // otherwise runChildTaskActions would exceed the tick's share of the budget
}

// runPendingVisitAffecting is called before the child task t starts. If a check against the caller
// (see planVisit) is pending for t or for one of its ancestors, it performs that check, which could
// cancel t (S14). It reports whether there was such a check.
func (m *Machine) runPendingVisitAffecting(t *Task) bool {
	for n := 0; m.childTasks.pendingVisits.Len() > 0 && t != nil && t.IsChild() && n < maxAncestors; n++ {
		if m.visitChild(t.ID) {
			return true
		}
		t, _ = m.findWaitingCaller(t.Extras.Follows, t.ID)
	}
	return false
}

// visitChild checks a child task against its calling workflow, if planVisit has queued such a
// check, and reports whether it had. An unfinished child that the workflow no longer waits for is
// stopped. A finished child of a retried workflow is passed to resumeCall.
func (m *Machine) visitChild(id uint64) bool {
	resumer, planned := m.childTasks.pendingVisits.Delete(id)
	if !planned {
		return false
	}
	m.budget--
	m.childTasks.visitCount++
	t, ok := m.tasks.Get(id)
	if !ok || t.State.Terminal() || t.Cancelling() {
		if caller, w := m.findWaitingCaller(resumer, id); w != nil && caller.Attempts > 0 {
			m.resumeCall(caller, w, t)
		}
	} else if _, w := m.findWaitingCaller(t.Extras.Follows, id); w != nil {
		m.updateNestedInSubtree(t)
	} else {
		m.stopAbandonedChild(t)
	}
	return true
}

// resumeCall handles a child task that a retried workflow waits for (S25).
//   - If the child has succeeded, was removed (child is nil) or cannot be retried, the workflow
//     gets its outcome.
//   - If the child is still stopping, it is handled again when it has stopped.
//   - Otherwise the child is retried. If its queue has no capacity, that retry is postponed.
func (m *Machine) resumeCall(caller *Task, w *Wait, child *Task) {
	if child == nil || child.State == Succeeded || m.retryOutcome(child) == Forgotten || m.isMissingChildResult(child, "") {
		m.deliverChildOutcome(caller, w, child)
		return
	}
	m.setResume(caller, w, child.Cancelling())
	q, size := m.queueStates[child.Queue], m.reentryBytes(child)
	switch reason := m.childHoldReason(capacityLine{child.Queue, child.Depth()}, queueLength{1, size}, m.admission.shortage); {
	case child.Cancelling():
	case reason == NotHeld, !child.IsChild(), m.mayDeadlockOnCapacity(caller, child.Queue):
		m.retryTask(q, child, retryOptions{})
	default:
		t := *child
		t.EditExtras().Deferral = &fsmpb.DeferralRecord{What: &fsmpb.Deferral{Reason: uint32(reason), Queue: t.Queue, Bytes: size}}
		m.put(q, child, &t)
	}
}

// setResume sets w.Resume in the stored caller. That flag marks a child task that is still
// stopping, and must be retried when it has stopped.
func (m *Machine) setResume(caller *Task, w *Wait, resume bool) {
	if w.Resume == resume {
		return
	}
	t := *caller
	s := t.EditSteps()
	s.Calls = slices.Clone(s.Calls)
	s.SetResume(slices.Index(s.Calls, w), resume)
	m.put(m.queueStates[t.Queue], caller, &t)
}
