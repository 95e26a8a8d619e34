package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// A task must not run because the record of a parent that failed is gone (S34). So the table keeps the ids
// of such parents, however they were removed, for as long as a task that could still run depends on them.

// requiresParentSuccess reports whether t runs only if its parents succeed, and can still run or be retried.
func requiresParentSuccess(t *Task) bool {
	return t.State != Succeeded && t.Extras != nil && len(t.Extras.After) > 0 && !t.Extras.AfterRun
}

// markParentLost notes that a task has no record and has not succeeded.
func (m *Machine) markParentLost(id uint64) {
	if m.dependencies.neededParents[id] > 0 && m.atLevel(feature.LateRetries) {
		m.dependencies.lostParents.Set(id, struct{}{})
	}
}

// markMissingParentsLost notes the parents whose records were removed before t was added to depend on them.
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
	_, lost := m.dependencies.lostParents.Get(parent)
	return lost && !base.Mutated("S34")
}

// parentsRequiredForRetry returns the parents that must not have failed if t is to be retried. Before level 2 a
// retried task did not wait.
func (m *Machine) parentsRequiredForRetry(t *Task) []Parent {
	diedWaiting := t.State == Dead && t.Attempts == 0 && m.atLevel(feature.LateRetries)
	if !requiresParentSuccess(t) || !m.atLevel(feature.RetryDependents) || t.State != Cancelled && !diedWaiting {
		return nil
	}
	return t.Extras.After
}

// parentBlockingRetry returns a parent that keeps t from being retried; 0: none.
func (m *Machine) parentBlockingRetry(t *Task) uint64 {
	parents := m.parentsRequiredForRetry(t)
	if i := slices.IndexFunc(parents, func(p Parent) bool { return m.hasFailed(p.Task) }); i >= 0 {
		return parents[i].Task
	}
	return 0
}
