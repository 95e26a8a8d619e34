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

// MayHaveUnarchivedSuccessor reports whether a later task with the unique key of t may have finished,
// although a search of the archive does not find it.
func (m *Machine) MayHaveUnarchivedSuccessor(t *Task) bool {
	id, _ := m.uniqueKeys.newestDeletedIDByKeySlot.Get(uint64(t.ScopedKeySlot()))
	return id > t.ID
}

// noteUnarchivedKey is called for a task that has just finished. If a move or its own retention period keeps
// it out of the archive, then its unique key is remembered as for a deletion. The settings of the key's
// own queue need no note, because a retry reads them (see ArchivesSuccessOf).
func (m *Machine) noteUnarchivedKey(q *queueState, t *Task) {
	if t.Extras.UniqueKey == "" || !m.atLevel(feature.UnarchivedKeys) || (t.QueueRetain && t.KeyScope().Queue == t.Queue) {
		return
	}
	if q.policy().archivePeriod(t.Options, classifyFinish(t)) < m.archive.Retain {
		m.uniqueKeys.recordDeletion(t.ScopedKeySlot(), t.ID)
	}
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
