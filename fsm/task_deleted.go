package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file handles the consequences of deleting a task from the state or from the archive. The
// task's error is erased from its schedule's history. Its id is retained, because an older,
// archived task with the same unique key must not be mistaken for the newest (S28).
//
// The key itself may be personal data, and the number of deletions is unbounded. Keys are therefore
// mapped to a fixed number of buckets (Task.KeySlot), and only the newest deleted id of each bucket
// is stored.

// MayHaveDeletedSuccessor reports whether a later task with the unique key of t may have been deleted.
func (m *Machine) MayHaveDeletedSuccessor(t *Task) bool {
	id, _ := m.uniqueKeys.newestDeletedIDByKeySlot.Get(uint64(t.KeySlot()))
	return id > t.ID
}

// onTaskDeleted records the deletion of a task that was still in the state.
func (m *Machine) onTaskDeleted(t *Task) {
	if !m.atLevel(feature.DeletionTraces) || t.Extras.IsPlain() {
		return
	}
	m.uniqueKeys.recordDeletion(t.KeySlot(), t.ID)
	if s := m.Schedule(t.Schedule()); s != nil {
		m.schedules.eraseRunErrors(s, func(id uint64) bool { return id == t.ID })
	}
}

// onArchivedTasksDeleted records the effects of a Delete command that may have deleted trimmed
// tasks. Their schedules are unknown, so it checks all schedules.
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
