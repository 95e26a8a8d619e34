package fsm

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
)

// At most one task holds a given unique key in each scope, which is a queue and kind. Below feature
// level 8 the whole cluster is one scope. The index is derived from the tasks, so a key becomes free
// in the same entry in which its task finishes for any reason, starts (with UntilStart), or is
// replaced by a newer task. It can also pass to a successor (task_successor.go).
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
	return t.State == Dead && t.Extras != nil && t.Extras.UntilResolved && !t.IsReplaced() && !t.Extras.HasSuccessor
}

// heldUniqueKey returns the unique key that t currently holds, or "".
func heldUniqueKey(t *Task) string {
	x := t.Extras
	if IsDeadKeyHolder(t) {
		return x.UniqueKey
	}
	if x == nil || x.UniqueKey == "" || !t.Unfinished() || x.ReplacedBy != 0 || x.HasSuccessor || (x.UntilStart && t.HasStarted()) || (base.Mutated("S20") && t.State == Running) {
		return ""
	}
	return x.UniqueKey
}

// Scoped returns q as the cluster's feature level applies it. Below level 8, keys have no scopes.
func (m *Machine) Scoped(q KeyQuery) KeyQuery {
	if !m.atLevel(feature.KeyScopes) {
		return KeyQuery{Key: q.Key}
	}
	return q
}

func specKeyScope(spec *fsmpb.TaskSpec) KeyScope {
	return KeyScope{Queue: queueName(spec.GetQueue()), Kind: spec.GetKind()}
}

// uniqueKeyOfSpec returns the query for the tasks that share the unique key of a spec.
func (m *Machine) uniqueKeyOfSpec(spec *fsmpb.TaskSpec) KeyQuery {
	return m.Scoped(KeyQuery{Key: spec.GetUniqueKey()}.In(specKeyScope(spec)))
}

// UniqueKeyOf returns the query for the tasks that share the unique key of t, which must have one.
func (m *Machine) UniqueKeyOf(t *Task) KeyQuery {
	return m.Scoped(KeyQuery{Key: t.Extras.UniqueKey}.In(t.KeyScope()))
}

// keyHolders yields the tasks that hold a unique key. Their order differs between masters.
func (m *Machine) keyHolders(q KeyQuery) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		table, hash := m.uniqueKeys.holderIndexFor(q)
		for id := range table.Find(hash) {
			if t := m.taskMetadata(id); t != nil && q.Matches(t) && !yield(t) { // t is nil while its batch is being committed
				return
			}
		}
	}
}

// TaskOfUniqueKey returns the id of the task that holds a unique key, or 0 if the key is free. q must
// match only one scope, like the result of UniqueKeyOf.
func (m *Machine) TaskOfUniqueKey(q KeyQuery) uint64 {
	for t := range m.keyHolders(q) {
		return t.ID
	}
	return 0
}

// KeyHolders returns the tasks that hold a unique key in the scopes that q matches, in id order.
func (m *Machine) KeyHolders(q KeyQuery) []*Task {
	return slices.SortedFunc(m.keyHolders(m.Scoped(q)), func(a, b *Task) int { return cmp.Compare(a.ID, b.ID) })
}

// ScopesInUse returns the scopes in which a selected task holds a unique key, or has released it and is
// unfinished. It returns one query for each scope that q matches, and their order is the same on all
// masters.
func (m *Machine) ScopesInUse(q KeyQuery, isSelected func(*Task) bool) (scopes []KeyQuery) {
	tasks := m.KeyHolders(q)
	for id := range m.uniqueKeys.formerHolderIDsByKey[q.Key].From(0) {
		if !m.searchIndex.HasFinished(id) {
			tasks = append(tasks, m.tasks.Head(id))
		}
	}
	isListed := make(map[KeyQuery]bool)
	for _, t := range tasks {
		if key := m.UniqueKeyOf(t); !isListed[key] && m.Scoped(q).Matches(t) && isSelected(t) {
			isListed[key] = true
			scopes = append(scopes, key)
		}
	}
	return scopes
}

// finishedWithKey yields the finished tasks with an id above after that q matches, newest first.
func (m *Machine) finishedWithKey(q KeyQuery, after uint64) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		first := finishedKey(q.Key, math.MaxInt64)
		for k := range m.uniqueKeys.finishedTasksByKeyHash.From(first) {
			id := math.MaxInt64 - k.ID
			if k.At != first.At || id <= after {
				return
			}
			if t := m.tasks.Head(id); q.Matches(t) && !yield(t) {
				return
			}
		}
	}
}

// formerHoldersOf yields the tasks that q matches and that have released their key, but could still run
// or be retried. The newest comes first.
func (m *Machine) formerHoldersOf(q KeyQuery) iter.Seq[*Task] {
	return func(yield func(*Task) bool) {
		for _, id := range slices.Backward(slices.Collect(m.uniqueKeys.formerHolderIDsByKey[q.Key].From(0))) {
			if t := m.tasks.Head(id); q.Matches(t) && !yield(t) {
				return
			}
		}
	}
}

// LatestOfUniqueKey returns the id of a selected task that holds a unique key. If there is none, it
// returns the newest one that has released the key by starting or finishing, or 0.
func (m *Machine) LatestOfUniqueKey(q KeyQuery, isSelected func(*Task) bool) (id uint64) {
	for _, t := range m.KeyHolders(q) {
		if isSelected(t) {
			return t.ID
		}
	}
	q = m.Scoped(q)
	for t := range m.formerHoldersOf(q) {
		if isSelected(t) {
			id = t.ID
			break
		}
	}
	for t := range m.finishedWithKey(q, id) {
		if isSelected(t) {
			return t.ID
		}
	}
	return id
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
	holder, _ := m.Task(m.TaskOfUniqueKey(m.UniqueKeyOf(t)))
	return holder
}

// isUniqueKeyFree reports whether no other task holds the unique key of t.
func (m *Machine) isUniqueKeyFree(t *Task) bool {
	if t.Extras == nil || t.Extras.UniqueKey == "" {
		return true
	}
	id := m.TaskOfUniqueKey(m.UniqueKeyOf(t))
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
