package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file handles the two consequences of deleting a task from the state or from the archive:
//   - If a schedule created the task, the task's error is erased from that schedule's history.
//   - If the task has a unique key, its id is remembered. Otherwise an older, archived task with
//     the same key could be mistaken for the newest one, and run again after it was replaced (S28).
//
// The unique key itself is not stored, because it may be personal data and the number of deletions
// is unbounded. Keys are mapped to a fixed number of buckets (Task.KeySlot), and each bucket stores
// only the id of its newest deleted task.

// MayHaveDeletedSuccessor reports whether a later task with the unique key of t may have been deleted.
func (m *Machine) MayHaveDeletedSuccessor(t *Task) bool {
	id, _ := m.uniqueKeys.newestDeletedIDByKeySlot.Get(uint64(t.KeySlot()))
	return id > t.ID
}

// onTaskDeleted handles the deletion of a task that retention had not removed yet. It remembers the
// task's id for its unique key, and erases the task's error from its schedule's history.
func (m *Machine) onTaskDeleted(t *Task) {
	if !m.atLevel(feature.DeletionTraces) || t.Extras.IsPlain() {
		return
	}
	m.uniqueKeys.recordDeletion(t.KeySlot(), t.ID)
	if s := m.Schedule(t.Schedule()); s != nil {
		m.schedules.eraseRunErrors(s, func(id uint64) bool { return id == t.ID })
	}
}

// onArchivedTasksDeleted is like onTaskDeleted for a Delete command whose tasks may exist only in
// the archive. The state machine cannot tell which schedules created such tasks, so it checks the
// histories of all schedules.
func (m *Machine) onArchivedTasksDeleted(c *fsmpb.Delete, outcomes []Outcome) {
	if !m.atLevel(feature.DeletionTraces) || (!c.GetArchived() && !slices.Contains(outcomes, Forgotten)) {
		return
	}
	deleted := make(map[uint64]bool)
	for i, o := range outcomes {
		deleted[c.Tasks[i]] = o == Accepted || o == Forgotten
	}
	if len(c.Tasks) > 0 && deleted[c.Tasks[0]] {
		m.uniqueKeys.recordDeletion(c.KeySlot, c.Tasks[0])
	}
	m.workBudget -= m.schedules.records.Len() / itemsScannedPerBudgetUnit
	for _, s := range m.schedules.records.Values() {
		m.schedules.eraseRunErrors(s, func(id uint64) bool { return deleted[id] })
	}
}
