package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// At most one task holds a given unique key. The index is derived from the tasks, so a
// key becomes free in the same entry in which its task finishes for any reason, starts (with
// UntilStart), or is replaced by a newer task.
//
// With UntilResolved, a task also holds its key while it is Dead. Nothing can then start under that
// key, so a workflow that stands for an entity cannot silently begin again with an empty history.
// Retention does not remove such a task.

// holdsKeyUntilResolved reports whether the task of a spec keeps its unique key while it is Dead.
func holdsKeyUntilResolved(spec *fsmpb.TaskSpec) bool {
	return spec.GetUniqueUntilResolved() && spec.GetUniqueKey() != "" && !spec.GetUniqueUntilStart() && spec.GetBroadcast() == nil
}

// IsDeadKeyHolder reports whether t is a Dead task that still holds its unique key.
func IsDeadKeyHolder(t *Task) bool {
	return t.State == Dead && t.Extras != nil && t.Extras.UntilResolved && !t.IsReplaced()
}

// heldUniqueKey returns the unique key that t currently holds, or "".
func heldUniqueKey(t *Task) string {
	x := t.Extras
	if IsDeadKeyHolder(t) {
		return x.UniqueKey
	}
	if x == nil || x.UniqueKey == "" || !t.Unfinished() || x.ReplacedBy != 0 || (x.UntilStart && t.HasStarted()) || (base.Mutated("S20") && t.State == Running) {
		return ""
	}
	return x.UniqueKey
}

// TaskOfUniqueKey returns the id of the task that holds a unique key, or 0 if the key is free.
func (m *Machine) TaskOfUniqueKey(key string) uint64 {
	for id := range m.uniqueKeys.holderIDByKeyHash.Find(m.uniqueKeys.holderIDByKeyHash.HashKey(key)) {
		if t := m.taskMetadata(id); t != nil && t.Extras.UniqueKey == key { // t is nil while its batch is being committed
			return id
		}
	}
	return 0
}

// newestFinished returns the newest finished task that has a unique key, or 0.
func (m *Machine) newestFinished(key string) uint64 {
	first := finishedKey(key, math.MaxInt64)
	for k := range m.uniqueKeys.finishedTasksByKeyHash.From(first) {
		if k.At != first.At {
			break
		}
		if t := m.tasks.Head(math.MaxInt64 - k.ID); t.Extras.UniqueKey == key {
			return t.ID
		}
	}
	return 0
}

// LatestOfUniqueKey returns the id of the task that holds a unique key. If the key is free, it
// returns the newest task that has released the key by starting or finishing, or 0.
func (m *Machine) LatestOfUniqueKey(key string) uint64 {
	id := m.TaskOfUniqueKey(key)
	if id != 0 {
		return id
	}
	for released := range m.uniqueKeys.formerHolderIDsByKey[key].From(0) {
		id = released
	}
	return max(id, m.newestFinished(key))
}

// KeyHolder returns the task that prevents a retry of the task with this id, by holding the same
// unique key. It returns nil if there is none. If id is one of the tasks that a broadcast creates
// for each worker, the broadcast's unique key is checked.
func (m *Machine) KeyHolder(id uint64) *Task {
	t, _ := m.Task(id)
	if t != nil && t.Target() != nil {
		t = m.broadcastOfTarget(t)
	}
	if t == nil || m.isUniqueKeyFree(t) {
		return nil
	}
	holder, _ := m.Task(m.TaskOfUniqueKey(t.Extras.UniqueKey))
	return holder
}

// isUniqueKeyFree reports whether no other task holds the unique key of t.
func (m *Machine) isUniqueKeyFree(t *Task) bool {
	if t.Extras == nil {
		return true
	}
	id := m.TaskOfUniqueKey(t.Extras.UniqueKey)
	return id == 0 || id == t.ID
}

// checkStagedTasks checks the tasks of a staged batch as its commit would add them. It returns the
// outcome and position of the first rejected task, and the id of the task that holds its unique
// key.
func (m *Machine) checkStagedTasks(b *batchState) (o Outcome, position, holder uint64) {
	admission := admissionCheck{m: m, rejectTakenKeys: true}
	for _, c := range b.rec.chunks {
		for i, spec := range c.tasks {
			if o, holder := admission.checkTask(spec); o != Accepted {
				return o, c.offset + uint64(i), holder
			}
		}
	}
	return Accepted, 0, 0
}
