package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// When a caller finishes, moves, or starts after a retry, each of its children gets a visit, which
// may plan visits of that child's children. Visits are charged to the entry's budget, and ticks
// continue them (S36).
//
// A visit compares the current state of the child with the current state of its caller. The order
// of visits therefore does not matter, and neither do changes since they were planned.
// childTaskState.pendingVisits stores the id of the caller if the visit may resume the child, and
// otherwise 0.

// maxAncestors bounds a walk from a task up through its callers.
const maxAncestors = 64

// childTaskAction is an action on one task that a change of another task requires. The actions run in
// order after the command, so that no transition starts inside another.
type childTaskAction struct {
	action callAction
	task   uint64
}

type callAction uint8

const (
	actionVisitChild callAction = iota

	// The remaining actions are used only below level 5.
	actionCancelChild  // the child's caller no longer waits for it
	actionReleaseChild // the child's group has a free place
	actionResumeCalls  // the task is a caller whose children must be resumed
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

// resumeChildren plans a visit of each child when a retried caller first starts. Because it waits
// for that start, anything that delayed the caller also applies to its children: a start delay, the
// order of its key, or the limit of its own fan-out.
func (m *Machine) resumeChildren(caller *Task) {
	m.copyLimitsToChildren(caller)
	m.spendBudget(len(caller.Steps().Calls) / partsPerTransition)
	for _, w := range caller.Steps().Calls {
		m.childTasks.planVisit(w.Task, caller.ID)
	}
}

// updateNestedInSubtree updates the nesting of a task, and plans visits that do the same for all its
// descendants.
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

// runChildTaskActions performs the work that the last command has planned, so that a small cascade never
// waits behind a large one.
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

// continueVisits continues cascades within the entry's budget. The newest task comes first, so that a tree is
// walked depth first and few visits are planned at a time.
func (m *Machine) continueVisits() {
	planned := len(m.childTasks.work)
	for m.budget > 0 && m.childTasks.pendingVisits.Len() > 0 {
		id, _, _ := m.childTasks.pendingVisits.Max()
		m.visitChild(id)
	}
	m.childTasks.work = m.childTasks.work[:planned] // otherwise runChildTaskActions would exceed the tick's share of the budget
}

// runPendingVisitAffecting performs a planned visit of t or of one of its callers, because that visit could
// prevent t from starting (S14). It reports whether there was such a visit.
func (m *Machine) runPendingVisitAffecting(t *Task) bool {
	for n := 0; m.childTasks.pendingVisits.Len() > 0 && t != nil && t.IsChild() && n < maxAncestors; n++ {
		if m.visitChild(t.ID) {
			return true
		}
		t, _ = m.findWaitingCaller(t.Extras.Follows, t.ID)
	}
	return false
}

// visitChild performs the planned visit of a child, and reports whether one was planned.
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

// resumeCall delivers the outcome of a child that has succeeded, was removed (child is nil) or
// cannot be retried, and retries any other child (S25). If the child's queue has no capacity, the
// retry is deferred. A child that is still stopping is visited again when it has stopped.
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

// setResume sets Wait.Resume of an open call.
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
