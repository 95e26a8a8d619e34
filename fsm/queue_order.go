package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// In an ordered queue, the tasks of each concurrency key run one at a time, in the order of their
// ids (invariant S27). Each key has a sorted list of its unfinished tasks,
// concurrencyKey.orderedTasks. The list includes the tasks of committed batches that have no
// records yet. In a strictly ordered queue it also holds the key's Dead tasks. Only the first task
// of the list is added to the ready lists (queue_pool.go), so a blocked key adds nothing to the
// cost of dispatch.
//
// A task that has started since its submit or its last manual retry precedes all tasks that have
// not. It therefore keeps its position through backoff, steps and lost workers, even if an older
// task is retried manually.
//
// The keys' lists are an index, which is derived from the records.

// followsKeyOrder reports whether t must wait for the earlier tasks of its concurrency key if its
// queue is ordered. A child task is exempt while a started workflow with the same queue and key
// waits for it, because the two would otherwise wait for each other (see queue_order_nested.go).
func followsKeyOrder(t *Task) bool {
	x := t.Extras
	return x != nil && x.ConcurrencyKey != "" && (x.IsPlain() || (!x.Nested && x.Broadcast == nil))
}

// specFollowsKeyOrder is like followsKeyOrder for a batch's task that has no record yet.
func specFollowsKeyOrder(spec *fsmpb.TaskSpec) bool {
	return spec.GetConcurrencyKey() != "" && spec.GetBroadcast() == nil
}

// blocksKey reports whether t is a Dead task that blocks the later tasks of its concurrency key,
// which happens in a strictly ordered queue.
func (m *Machine) blocksKey(t *Task) bool {
	return t.State == Dead && followsKeyOrder(t) && m.queueStates[t.Queue].keyOrderPosition(t).ID != 0
}

// keyOrderPosition returns the sort key of t among the ordered tasks of its concurrency key.
// followsKeyOrder(t) must be true. The ID is 0 if t has no place in that order. A Dead task that a
// newer task has replaced has no place, because it cannot be retried.
func (q *queueState) keyOrderPosition(t *Task) index.Key {
	switch {
	case q.ordering == Unordered, base.Mutated("S27") && t.State == Scheduled && t.Attempts > 0:
	case t.Unfinished() && t.Attempts > 0:
		return index.Key{Priority: 1, ID: t.ID}
	case t.Unfinished(), t.State == Dead && q.ordering == OrderedStrictly && !t.IsReplaced():
		return index.Key{ID: t.ID}
	}
	return index.Key{}
}

// firstInKeyOrder returns the id of the task that all other tasks of a concurrency key wait for in
// an ordered queue. It returns 0 if the key has no such task, and while a snapshot is being loaded.
func (q *queueState) firstInKeyOrder(k *concurrencyKey) uint64 {
	if q.m.isLoadingSnapshot {
		return 0
	}
	it, _ := k.orderedTasks.First()
	return it.ID
}

// indexOrderedTask implements indexReady for a task of an ordered queue. It updates the task's
// position among the tasks of its concurrency key. Only the first task of a key can be in a ready
// list.
func (q *queueState) indexOrderedTask(old, t *Task) {
	from, to := q.keyOrderPosition(old), q.keyOrderPosition(t)
	if from.ID|to.ID == 0 {
		return
	}
	k := q.ensureKeyForTask(t)
	oldHead := q.firstInKeyOrder(k)
	if to.ID != 0 && to != from {
		k.orderedTasks.Add(to)
	}
	if from.ID != 0 && to != from {
		k.orderedTasks.Remove(from)
	}
	newHead := q.firstInKeyOrder(k)
	if oldHead == t.ID {
		q.updateBlockingTasks(old, -1)
	}
	if newHead == t.ID {
		q.updateBlockingTasks(t, 1)
	}
	q.indexReadyGeneralCase(old, t, oldHead == t.ID && old.State == Ready, newHead == t.ID && t.State == Ready)
	q.reindexFirstTaskOfKey(k, t.ID, oldHead, newHead)
}

// indexDeferred adds a task of a committed batch that has no record yet to the ordered tasks of its
// concurrency key. If add is false, it removes the task instead.
func (q *queueState) indexDeferred(id uint64, key string, add bool) {
	k := q.ensureKey(key)
	oldHead := q.firstInKeyOrder(k)
	if add {
		k.orderedTasks.Add(index.Key{ID: id})
	} else {
		k.orderedTasks.Remove(index.Key{ID: id})
	}
	q.reindexFirstTaskOfKey(k, id, oldHead, q.firstInKeyOrder(k))
}

// reindexFirstTaskOfKey updates the indexes if a concurrency key of an ordered queue has a new
// first task. Call it after a change to the task changedID. That task is skipped, because the
// caller indexes it. oldFirstID and newFirstID identify the key's first task before and after the
// change. If the key has no tasks left, the key is dropped.
func (q *queueState) reindexFirstTaskOfKey(k *concurrencyKey, changedID, oldFirstID, newFirstID uint64) {
	if oldFirstID != newFirstID && oldFirstID != changedID {
		q.indexFirstTaskOfKey(oldFirstID, -1)
	}
	if oldFirstID != newFirstID && newFirstID != changedID {
		q.indexFirstTaskOfKey(newFirstID, 1)
	}
	if k.queue != nil && k.orderedTasks.Len() == 0 {
		q.enforceKeyLimits(k)
	}
}

// indexFirstTaskOfKey updates the indexes when a task of an ordered queue becomes the first task of
// its concurrency key (sign 1), or stops being the first (sign -1). A Ready task enters or leaves
// the ready lists. A task that has failed enters or leaves q.blockingTasks. A batch's task that has
// no record yet is ignored.
func (q *queueState) indexFirstTaskOfKey(id uint64, sign int) {
	if id == 0 {
		return
	}
	if t, ok := q.m.tasks.Get(id); ok {
		q.updateBlockingTasks(t, sign)
		q.updateReadyTasksOfKey(t, sign)
	}
}

// updateReadyTasksOfKey adds t to the ready tasks of its concurrency key if sign is 1, and removes
// it if sign is -1. It does nothing unless t is Ready.
func (q *queueState) updateReadyTasksOfKey(t *Task, sign int) {
	if t.State == Ready {
		q.indexReadyGeneralCase(t, t, sign < 0, sign > 0)
	}
}

// updateBlockingTasks adds t, the first task of its concurrency key in an ordered queue, to
// q.blockingTasks if sign is 1, and removes it if sign is -1. It ignores a task that has not
// failed.
func (q *queueState) updateBlockingTasks(t *Task, sign int) {
	if t.State == Dead {
		q.deadBlockingCount += int64(sign)
	}
	switch {
	case t.State != Dead && t.Failures == 0:
	case sign > 0:
		q.blockingTasks.Add(t.ID)
	default:
		q.blockingTasks.Remove(t.ID)
	}
}

// indexFirstTasksOfAllKeys calls indexFirstTaskOfKey for every concurrency key of an ordered queue.
func (q *queueState) indexFirstTasksOfAllKeys(sign int) {
	if q.ordering == Unordered {
		return
	}
	for _, k := range q.keys { // order-free: each key has its own tasks
		q.indexFirstTaskOfKey(q.firstInKeyOrder(k), sign)
	}
}

// changeOrdering applies a new ordering to the queue's existing tasks. It reads each task once,
// except for those that have succeeded or were cancelled.
func (m *Machine) changeOrdering(q *queueState, to Ordering) {
	from := q.ordering
	if to == from {
		return
	}
	if from == Unordered {
		m.admission.beginDeadlockCheck()
	}
	q.indexFirstTasksOfAllKeys(-1)
	for _, k := range q.keys { // order-free: each key is independent
		k.orderedTasks = index.Sorted{}
	}
	states := []uint32{uint32(Scheduled), uint32(Running), uint32(Stopping), uint32(Dead)}
	if len(q.keys) > 0 { // otherwise no ready task has a key
		states = append(states, uint32(Ready))
	}
	s := m.buildQuery(&fsmpb.TaskFilter{Queue: q.rec.name, States: states})
	for id := range s.IDs().From(0) {
		t := m.taskMetadata(id)
		if !followsKeyOrder(t) {
			continue
		}
		q.ordering = from
		class := m.recordClassOf(t)
		q.ordering = to
		if t.State == Dead {
			t, _ = m.tasks.Get(id) // load the payload, which counts towards the size of the retention list
			m.moveRecord(t, class, m.recordClassOf(t))
		}
		if position := q.keyOrderPosition(t); position.ID != 0 {
			q.ensureKeyForTask(t).orderedTasks.Add(position)
		}
		switch {
		case from == Unordered:
			q.updateReadyTasksOfKey(t, -1)
		case to == Unordered:
			q.updateReadyTasksOfKey(t, 1)
		}
	}
	q.ordering = to
	q.indexFirstTasksOfAllKeys(1)
	q.enforceLimitsOfAllKeys()
}

// findCycleWithKeyOrder returns the indexes of a batch's tasks that wait for each other in a cycle,
// or nil. A task waits for its parents. In an ordered queue, it also waits for the batch's previous
// task with the same concurrency key, because the tasks get their ids in the order of the batch.
func (m *Machine) findCycleWithKeyOrder(n int, spec func(int) *fsmpb.TaskSpec) []uint64 {
	last := make(map[*queueState]map[string]uint32)
	previous := make(map[int]uint32)
	for i := range n {
		s := spec(i)
		q := m.queueStates[queueName(s.GetQueue())]
		if q == nil || q.ordering == Unordered || !specFollowsKeyOrder(s) {
			continue
		}
		if last[q] == nil {
			last[q] = make(map[string]uint32)
		}
		if before, found := last[q][s.GetConcurrencyKey()]; found {
			previous[i] = before
		}
		last[q][s.GetConcurrencyKey()] = uint32(i)
	}
	_, cycle := sortByParents(n, func(i int) []uint32 {
		if before, found := previous[i]; found {
			return append(slices.Clip(spec(i).GetAfterItems()), before)
		}
		return spec(i).GetAfterItems()
	})
	return cycle
}

// WaitsBehind returns the id of the task that t waits for in an ordered queue, which is the first
// task of t's concurrency key. It returns 0 if t waits for no such task.
func (m *Machine) WaitsBehind(t *Task) uint64 {
	q := m.queueStates[t.Queue]
	if q.ordering == Unordered || !t.IsPending() || !followsKeyOrder(t) {
		return 0
	}
	if first := q.firstInKeyOrder(q.keys[t.ConcurrencyKey()]); first != t.ID {
		return first
	}
	return 0
}

// moveBreaksKeyOrder reports whether a bulk update would break the order of t's concurrency key by
// moving t out of an ordered queue. That happens if t waits for an earlier task that stays behind.
// The earlier task stays behind in two cases:
//   - Its id is lower than t's. The update proceeds in id order, so it has already passed that
//     task.
//   - It is neither Scheduled nor Ready.
func (m *Machine) moveBreaksKeyOrder(t *Task, c *fsmpb.Change) bool {
	if c == nil || !changesQueue(t, c) {
		return false
	}
	id := m.WaitsBehind(t)
	return id != 0 && (id < t.ID || !m.taskMetadata(id).IsPending())
}

// BlockedKey is a key of an ordered queue whose first task has failed.
type BlockedKey struct {
	Key    string
	First  *Task
	Behind int
}

// BlockedKeys returns at most n keys whose first task has failed or is Dead, the oldest task first.
func (p Presence) BlockedKeys(queue string, n int) (out []BlockedKey) {
	q := p.m.queueStates[queue]
	if q == nil {
		return nil
	}
	for id := range q.blockingTasks.From(0) {
		if len(out) == n {
			break
		}
		t, _ := p.m.tasks.Get(id)
		out = append(out, BlockedKey{t.ConcurrencyKey(), t, q.keys[t.ConcurrencyKey()].orderedTasks.Len() - 1})
	}
	return out
}
