package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// In an ordered queue, the tasks of each concurrency key run in the order of their ids (S27). A
// key's line holds its unfinished tasks, including the deferred tasks of batches. In a strictly
// ordered queue it also holds the key's Dead tasks. Only the head of the line enters a lane
// (queue_pool.go), so a blocked key adds nothing to the cost of dispatch.
//
// A task that has started in its current generation precedes all tasks that have not. It therefore
// keeps its position through backoff, steps and lost workers, even if an older task is retried
// manually.
//
// The lines are an index, which is derived from the records.

// followsKeyOrder reports whether t belongs in its key's line if its queue is ordered. A nested
// child (queue_order_nested.go) does not, because it and its caller would wait for each other.
func followsKeyOrder(t *Task) bool {
	x := t.Extras
	return x != nil && x.ConcurrencyKey != "" && (x.IsPlain() || (!x.Nested && x.Broadcast == nil))
}

// specFollowsKeyOrder is like followsKeyOrder for a batch's task that has no record yet.
func specFollowsKeyOrder(spec *fsmpb.TaskSpec) bool {
	return spec.GetConcurrencyKey() != "" && spec.GetBroadcast() == nil
}

// blocksKey reports whether t is Dead and stays in its key's line.
func (m *Machine) blocksKey(t *Task) bool {
	return t.State == Dead && followsKeyOrder(t) && m.queueStates[t.Queue].keyOrderPosition(t).ID != 0
}

// keyOrderPosition returns the sort key of a task in its line, given that followsKeyOrder(t) is true.
// The ID is 0 if the task is in no line. A Dead task that a newer task has replaced does not block
// its line, because it cannot be retried.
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

// firstInKeyOrder returns the id of the first task in a key's line. It returns 0 if the line is empty, and
// while a snapshot is being loaded.
func (q *queueState) firstInKeyOrder(k *concurrencyKey) uint64 {
	if q.m.loading {
		return 0
	}
	it, _ := k.orderedTasks.First()
	return it.ID
}

// indexLine implements indexReady for a task that follows the key order of an ordered queue.
func (q *queueState) indexLine(old, t *Task) {
	from, to := q.keyOrderPosition(old), q.keyOrderPosition(t)
	if from.ID|to.ID == 0 {
		return
	}
	k := q.taskKey(t)
	oldHead := q.firstInKeyOrder(k)
	if to.ID != 0 && to != from {
		k.orderedTasks.Add(to)
	}
	if from.ID != 0 && to != from {
		k.orderedTasks.Remove(from)
	}
	newHead := q.firstInKeyOrder(k)
	if oldHead == t.ID {
		q.countFailedHead(old, -1)
	}
	if newHead == t.ID {
		q.countFailedHead(t, 1)
	}
	q.indexReadyExtras(old, t, oldHead == t.ID && old.State == Ready, newHead == t.ID && t.State == Ready)
	q.updateLineHead(k, t.ID, oldHead, newHead)
}

// indexDeferred adds a deferred task of a batch to its key's line, or removes it.
func (q *queueState) indexDeferred(id uint64, key string, add bool) {
	k := q.ensureKey(key)
	oldHead := q.firstInKeyOrder(k)
	if add {
		k.orderedTasks.Add(index.Key{ID: id})
	} else {
		k.orderedTasks.Remove(index.Key{ID: id})
	}
	q.updateLineHead(k, id, oldHead, q.firstInKeyOrder(k))
}

// updateLineHead updates the indexes after a change to one task, which may have moved the head of
// the key's line from oldHead to newHead. changed is the id of that task, which the caller indexes
// itself. The key is dropped with its last task.
func (q *queueState) updateLineHead(k *concurrencyKey, changed, oldHead, newHead uint64) {
	if oldHead != newHead && oldHead != changed {
		q.indexLineHead(oldHead, -1)
	}
	if oldHead != newHead && newHead != changed {
		q.indexLineHead(newHead, 1)
	}
	if k.queue != nil && k.orderedTasks.Len() == 0 {
		q.updateKey(k)
	}
}

// indexLineHead adds the head of a line to its lane and to the failed heads, as far as it belongs
// there, if sign is 1. It removes it if sign is -1. A deferred task is in neither index.
func (q *queueState) indexLineHead(id uint64, sign int) {
	if id == 0 {
		return
	}
	if t, ok := q.m.tasks.Get(id); ok {
		q.countFailedHead(t, sign)
		q.indexInLane(t, sign)
	}
}

// indexInLane adds a Ready task to its lane if sign is 1, and removes it if sign is -1. It ignores
// tasks in other states.
func (q *queueState) indexInLane(t *Task, sign int) {
	if t.State == Ready {
		q.indexReadyExtras(t, t, sign < 0, sign > 0)
	}
}

// countFailedHead adds the head of a line to q.failedHeads if sign is 1, and removes it if sign is
// -1. It ignores a task that has not failed.
func (q *queueState) countFailedHead(t *Task, sign int) {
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

// indexAllLineHeads calls indexLineHead for the heads of all keys.
func (q *queueState) indexAllLineHeads(sign int) {
	if q.ordering == Unordered {
		return
	}
	for _, k := range q.keys { // order-free: each has a line and lanes of its own
		q.indexLineHead(q.firstInKeyOrder(k), sign)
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
	q.indexAllLineHeads(-1)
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
			q.taskKey(t).orderedTasks.Add(position)
		}
		switch {
		case from == Unordered:
			q.indexInLane(t, -1)
		case to == Unordered:
			q.indexInLane(t, 1)
		}
	}
	q.ordering = to
	q.indexAllLineHeads(1)
	q.updateKeys()
}

// findCycleWithKeyOrder returns the indexes of a batch's tasks that wait for each other in a cycle,
// or nil. Ids follow the indexes, so a task of an ordered queue waits for the previous task with
// its key, in addition to its parents.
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

// WaitsBehind returns the id of the first task in the line of t's key, if t waits behind that task.
// Otherwise it returns 0.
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

// moveBreaksKeyOrder reports whether a bulk update would move t to another queue, and leave behind the
// task that t waits for. The update proceeds in id order, so the head of the line stays if it is
// older than t or is not pending.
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
