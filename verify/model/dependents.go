package model

import (
	"cmp"
	"maps"
	"slices"
)

// This file models the effect of a retry on tasks with dependencies, from feature level 2 on
// (docs/guides/batches.md).

// unsuccessfulParent returns the first failed parent that prevents a task's retry, or 0. A parent
// can prevent the retry only of a cancelled task or, from feature level 4 on, of a task that died
// before its first attempt.
func (m *Machine) unsuccessfulParent(t *Task) uint64 {
	if m.level < 2 || t.runsIfParentFails || (t.State != Cancelled && (m.level < 4 || t.State != Dead || t.Attempts > 0)) {
		return 0
	}
	for _, id := range t.parents {
		if m.hasFailed(id) {
			return id
		}
	}
	return 0
}

// waitForParentsAgain makes a retried task wait for its unfinished parents.
func (m *Machine) waitForParentsAgain(t *Task) {
	if m.level < 2 {
		return
	}
	t.pendingParents = make(map[uint64]bool)
	for _, id := range t.parents {
		if p := m.tasks[id]; p != nil && !p.Terminal() {
			t.pendingParents[id], p.hasDependents = true, true
		}
	}
}

// retryDependents schedules the retry of a retried task's dependents.
func (m *Machine) retryDependents(id uint64) {
	if m.nextDependent(id, 0) != nil {
		m.retriedParents[id] = 0
	}
}

// nextDependent returns the next task that depends on parent and was cancelled because a parent did
// not succeed, or nil. It picks the lowest id that is greater than afterID.
func (m *Machine) nextDependent(parent, afterID uint64) (first *Task) {
	for _, t := range m.all {
		dependent := t.State == Cancelled && t.Reason == "parent" && t.Error != "" && t.Attempts == 0 && slices.Contains(t.parents, parent)
		if dependent && t.ID > afterID && (first == nil || t.ID < first.ID) {
			first = t
		}
	}
	return first
}

// continueDependents retries the cancelled dependents of retried tasks, until the log entry has
// changed as many tasks as it may. It proceeds parent by parent, in the order of the ids. It does
// nothing while a bulk retry of dead tasks is unfinished, because that may still retry a
// dependent's other parents.
func (m *Machine) continueDependents() {
	for len(m.retriedParents) > 0 && !m.budgetExhausted && !slices.ContainsFunc(m.bulkOps, func(k *bulkOperation) bool { return k.kind == bulkRetryDead }) {
		parent := slices.MinFunc(slices.Collect(maps.Keys(m.retriedParents)), cmp.Compare[uint64])
		t := m.nextDependent(parent, m.retriedParents[parent])
		if t == nil {
			delete(m.retriedParents, parent)
			continue
		}
		if m.unsuccessfulParent(t) == 0 && m.retryOutcome(t) == "ACCEPTED" {
			if !m.mayContinueIf(t.ID, t.wasRetried) {
				return
			}
			m.retryTask(t, false)
			m.retryDependents(t.ID)
		}
		m.retriedParents[parent] = t.ID
	}
}
