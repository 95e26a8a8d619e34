package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A task must not become runnable because the record of a failed parent was removed (S34). The
// state therefore retains the ids of such lost parents, however they were removed, while a task
// that could still run depends on them.

// requiresParentSuccess reports whether t runs only if its parents succeed, and can still run or be retried.
func requiresParentSuccess(t *Task) bool {
	return t.State != Succeeded && t.Extras != nil && len(t.Extras.After) > 0 && !t.Extras.AfterRun
}

// markParentLost remembers that a task has not succeeded, although its record is gone. It does
// nothing unless another task can run only if this one succeeds.
func (m *Machine) markParentLost(id uint64) {
	if m.dependencies.numTasksNeedingSuccessByParent[id] > 0 && m.atLevel(feature.LateRetries) {
		m.dependencies.removedFailedParentIDs.Set(id, struct{}{})
	}
}

// markMissingParentsLost treats as failed the parents of t whose records were removed before t was
// added, because their outcomes are unknown.
func (m *Machine) markMissingParentsLost(t *Task) {
	for _, p := range t.Extras.After {
		if m.isMissing(p.Task) {
			m.markParentLost(p.Task)
		}
	}
}

// hasFailed reports whether a parent has finished without success.
func (m *Machine) hasFailed(parent uint64) bool {
	if t, ok := m.tasks.Get(parent); ok {
		return t.State.Terminal() && t.State != Succeeded
	}
	_, lost := m.dependencies.removedFailedParentIDs.Get(parent)
	return lost && !base.Mutated("S34")
}

// parentsToCheckBeforeRetry returns the parents that must not have failed if t is to be retried.
// Below feature level 2 there are none, because a retried task does not wait for its parents.
func (m *Machine) parentsToCheckBeforeRetry(t *Task) []Parent {
	diedWaiting := t.State == Dead && t.Attempts == 0 && m.atLevel(feature.LateRetries)
	if !requiresParentSuccess(t) || !m.atLevel(feature.RetryDependents) || (t.State != Cancelled && !diedWaiting) {
		return nil
	}
	return t.Extras.After
}

// parentBlockingRetry returns a failed parent that prevents a retry of t, or 0 if there is none.
func (m *Machine) parentBlockingRetry(t *Task) uint64 {
	parents := m.parentsToCheckBeforeRetry(t)
	if i := slices.IndexFunc(parents, func(p Parent) bool { return m.hasFailed(p.Task) }); i >= 0 {
		return parents[i].Task
	}
	return 0
}
