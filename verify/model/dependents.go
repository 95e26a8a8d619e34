package model

import (
	"cmp"
	"maps"
	"slices"
)

// What a retry means for tasks that wait for others (docs/guides/batches.md), from feature level 2 on.

// unsuccessfulParent returns the first parent that a task cannot go without, if it was cancelled or, from
// level 4 on, has died before its start; 0: none.
func (m *Machine) unsuccessfulParent(t *Task) uint64 {
	if m.level < 2 || t.afterRun || t.State != Cancelled && (m.level < 4 || t.State != Dead || t.Attempts > 0) {
		return 0
	}
	for _, id := range t.parents {
		if m.hasFailed(id) {
			return id
		}
	}
	return 0
}

// waitForParentsAgain lets a retried task wait for its parents that have not ended.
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

// retryDependents notes that the dependents of a retried task are to be retried, too.
func (m *Machine) retryDependents(id uint64) {
	if m.nextDependent(id, 0) != nil {
		m.retriedParents[id] = 0
	}
}

// nextDependent returns the next task that was cancelled since one of its parents did not succeed.
func (m *Machine) nextDependent(parent, after uint64) (first *Task) {
	for _, t := range m.all {
		dependent := t.State == Cancelled && t.Reason == "parent" && t.Error != "" && t.Attempts == 0 && slices.Contains(t.parents, parent)
		if dependent && t.ID > after && (first == nil || t.ID < first.ID) {
			first = t
		}
	}
	return first
}

// continueDependents retries dependents as far as the entry goes: parent by parent, by id. A bulk
// retry comes first, since it may retry their other parents.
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
