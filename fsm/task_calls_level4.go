package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file has the rules for child tasks below feature level 5, which old logs need. At those
// levels, the cancellation or retry of a workflow reaches all its descendants in one log entry,
// however many there are. A group's concurrency limit applies to the children in the order in which
// their caller lists them. The current rules are in task_cascade.go and task_fanout.go.

// runChildTaskActionBelowLevel5 cancels a child task, unblocks a child task, or retries a
// workflow's failed children, as work specifies. These actions exist only below feature level 5.
func (m *Machine) runChildTaskActionBelowLevel5(work childTaskAction) {
	switch t, ok := m.tasks.Get(work.taskID); {
	case !ok || t.State.Terminal() || t.Cancelling():
	case work.action == actionCancelChild:
		m.cancelTask(m.queueStates[t.Queue], t, ReasonCaller)
	case work.action == actionRetryChildren:
		m.retryChildrenBelowLevel5(t)
	case t.IsBlocked():
		m.unblockTask(m.queueStates[t.Queue], t)
	}
}

// createChildTasksAtLevel4 creates the child tasks of a workflow's new waits at feature level 4. At that
// level, a child stores neither its depth nor its group's concurrency limit.
func (m *Machine) createChildTasksAtLevel4(q *queueState, caller *Task, waits []*Wait, from []*fsmpb.Park) {
	var held map[uint64]bool
	if slices.ContainsFunc(waits, func(w *Wait) bool { return w.Limit > 0 }) {
		held = childIDsOverConcurrencyLimit(caller.Steps())
	}
	for i, w := range waits {
		if w.Task == 0 {
			continue
		}
		spec := childSpec(from[i])
		if !from[i].GetNoInherit() {
			inheritFromCaller(spec, caller)
		}
		key := spec.GetConcurrencyKey()
		m.createTaskWithID(w.Task, spec, &taskOrigin{
			predecessorID: caller.ID, isChildTask: true, creatorToken: m.callerToken(), fallbackQueue: q, waitsForGroupLimit: held[w.Task],
			sharesWorkflowKeyOrder: key != "" && key == caller.ConcurrencyKey() && queueName(spec.GetQueue()) == caller.Queue,
		})
	}
}

// childIDsOverConcurrencyLimit returns the IDs of the child tasks in the workflow history s that
// must not start yet, because earlier children of the same group use up its concurrency limit.
func childIDsOverConcurrencyLimit(s *Steps) map[uint64]bool {
	held, before := make(map[uint64]bool), make(map[string]uint32)
	for _, w := range s.Calls {
		if w.Limit > 0 && before[w.Group] >= w.Limit {
			held[w.Task] = true
		}
		before[w.Group]++
	}
	return held
}

// enqueueUnblockOfNextChild is called when a workflow has stopped waiting for a child task in a
// group with a concurrency limit. It queues an action that unblocks the next child of that group
// after the current command. It does nothing from feature level 5 on.
func (m *Machine) enqueueUnblockOfNextChild(s *Steps, closed *Wait) {
	if closed.Limit == 0 || m.atLevel(feature.Cascades) {
		return
	}
	n := uint32(0)
	for _, w := range s.Calls {
		if w.Group != closed.Group {
			continue
		}
		n++
		if n == closed.Limit {
			m.childTasks.pendingActions = append(m.childTasks.pendingActions, childTaskAction{actionUnblockChild, w.Task})
			return
		}
	}
}

// retryChildrenBelowLevel5 updates the child tasks that a retried workflow still waits for. The workflow
// receives the results of children that have succeeded in the meantime, and Dead or Cancelled
// children are retried.
func (m *Machine) retryChildrenBelowLevel5(old *Task) {
	t, s := m.copyTaskForExternalStep(old)
	var toRetry []uint64
	s.Calls = slices.Clone(s.Calls)
	var finished []*Wait
	for i, w := range s.Calls {
		child, _ := m.tasks.Get(w.Task)
		stopping := child != nil && child.Cancelling()
		if stopping != w.Resume {
			s.SetResume(i, stopping)
			w = s.Calls[i]
		}
		switch {
		case child != nil && child.Unfinished():
		case child == nil || child.State == Succeeded || m.retryOutcome(child) == Forgotten:
			finished = append(finished, w)
		default:
			toRetry = append(toRetry, w.Task)
		}
	}
	for _, w := range finished {
		child, _ := m.tasks.Get(w.Task)
		m.recordChildOutcomeAsStep(s, w, child)
	}
	held := childIDsOverConcurrencyLimit(s)
	m.storeAndWakeIfNeeded(old, t)
	for _, id := range toRetry {
		if child, ok := m.tasks.Get(id); ok && child.State.Terminal() {
			m.retryTask(m.queueStates[child.Queue], child, retryOptions{waitsForGroupLimit: held[id]})
		}
	}
}
