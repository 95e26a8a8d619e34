package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// In an ordered queue the tasks of each concurrency key run in the order of their ids (S27). A key's line
// holds its unfinished tasks, also the deferred ones of batches, and in a strict queue its Dead ones. Only
// the first of the line enters a lane (queue_pool.go), so a key that is blocked costs a choice nothing.
//
// A task that has begun in its generation stands before all that have not. So it keeps its place through
// backoff, steps and lost workers, also when an older task is retried by hand.
//
// The lines are an index, a function of the records.

// followsKeyOrder reports whether t has a place in a line if its queue is ordered. A nested child
// (queue_order_nested.go) has none: its caller would wait for it, and it for its caller.
func followsKeyOrder(t *Task) bool {
	x := t.Extras
	return x != nil && x.ConcurrencyKey != "" && (x.IsPlain() || !x.Nested && x.Broadcast == nil)
}

// specFollowsKeyOrder is followsKeyOrder for a task of a batch.
func specFollowsKeyOrder(spec *fsmpb.TaskSpec) bool {
	return spec.GetConcurrencyKey() != "" && spec.GetBroadcast() == nil
}

// blocksKey reports whether t is Dead and stays in its line.
func (m *Machine) blocksKey(t *Task) bool {
	return t.State == Dead && followsKeyOrder(t) && m.queueStates[t.Queue].linePosition(t).ID != 0
}

// linePosition returns where a task that takes turns stands; the id is 0 if it is in no line. A Dead task
// that a newer version has replaced blocks nothing, since nobody can retry it.
func (q *queueState) linePosition(t *Task) index.Key {
	switch {
	case q.ordering == Unordered, base.Mutated("S27") && t.State == Scheduled && t.Attempts > 0:
	case t.Unfinished() && t.Attempts > 0:
		return index.Key{Priority: 1, ID: t.ID}
	case t.Unfinished(), t.State == Dead && q.ordering == OrderedStrictly && !t.IsReplaced():
		return index.Key{ID: t.ID}
	}
	return index.Key{}
}

// lineHead returns the id of a key's first task; 0: none.
func (q *queueState) lineHead(k *concurrencyKey) uint64 {
	if q.m.loading {
		return 0
	}
	it, _ := k.line.First()
	return it.ID
}

// indexLine is indexReady for a task that takes turns in an ordered queue.
func (q *queueState) indexLine(old, t *Task) {
	from, to := q.linePosition(old), q.linePosition(t)
	if from.ID|to.ID == 0 {
		return
	}
	k := q.taskKey(t)
	oldHead := q.lineHead(k)
	if to.ID != 0 && to != from {
		k.line.Add(to)
	}
	if from.ID != 0 && to != from {
		k.line.Remove(from)
	}
	newHead := q.lineHead(k)
	if oldHead == t.ID {
		q.countFailedHead(old, -1)
	}
	if newHead == t.ID {
		q.countFailedHead(t, 1)
	}
	q.indexReadyExtras(old, t, oldHead == t.ID && old.State == Ready, newHead == t.ID && t.State == Ready)
	q.updateLineHead(k, t.ID, oldHead, newHead)
}

// indexDeferred adds a deferred task of a batch to its line, or removes it.
func (q *queueState) indexDeferred(id uint64, key string, add bool) {
	k := q.ensureKey(key)
	oldHead := q.lineHead(k)
	if add {
		k.line.Add(index.Key{ID: id})
	} else {
		k.line.Remove(index.Key{ID: id})
	}
	q.updateLineHead(k, id, oldHead, q.lineHead(k))
}

// updateLineHead follows a change of one task, by which the key's first task may have become another one.
// The key is dropped with its last task.
func (q *queueState) updateLineHead(k *concurrencyKey, changed, oldHead, newHead uint64) {
	if oldHead != newHead && oldHead != changed {
		q.indexLineHead(oldHead, -1)
	}
	if oldHead != newHead && newHead != changed {
		q.indexLineHead(newHead, 1)
	}
	if k.queue != nil && k.line.Len() == 0 {
		q.updateKey(k)
	}
}

// indexLineHead adds a task to the indexes of first tasks, or removes it. A deferred task is in none.
func (q *queueState) indexLineHead(id uint64, sign int) {
	if id == 0 {
		return
	}
	if t, ok := q.m.tasks.Get(id); ok {
		q.countFailedHead(t, sign)
		q.indexInLane(t, sign)
	}
}

// indexInLane adds a task to its lane if it is Ready, or removes it.
func (q *queueState) indexInLane(t *Task, sign int) {
	if t.State == Ready {
		q.indexReadyExtras(t, t, sign < 0, sign > 0)
	}
}

// countFailedHead adds a first task to those that have failed, if it has, or removes it.
func (q *queueState) countFailedHead(t *Task, sign int) {
	if t.State == Dead {
		q.deadHeadCount += int64(sign)
	}
	switch {
	case t.State != Dead && t.Failures == 0:
	case sign > 0:
		q.failedHeads.Add(t.ID)
	default:
		q.failedHeads.Remove(t.ID)
	}
}

// indexAllLineHeads is indexLineHead for all keys.
func (q *queueState) indexAllLineHeads(sign int) {
	if q.ordering == Unordered {
		return
	}
	for _, k := range q.keys { // order-free: each has a line and lanes of its own
		q.indexLineHead(q.lineHead(k), sign)
	}
}

// changeOrdering applies another ordering to the tasks that the queue has. It reads each of them once,
// except for those that have succeeded or were cancelled.
func (m *Machine) changeOrdering(q *queueState, to Ordering) {
	from := q.ordering
	if to == from {
		return
	}
	if from == Unordered {
		m.admission.beginReview()
	}
	q.indexAllLineHeads(-1)
	for _, k := range q.keys { // order-free: each by itself
		k.line = index.Sorted{}
	}
	states := []uint32{uint32(Scheduled), uint32(Running), uint32(Stopping), uint32(Dead)}
	if len(q.keys) > 0 { // else no ready task has a key
		states = append(states, uint32(Ready))
	}
	s := m.buildQuery(&fsmpb.TaskFilter{Queue: q.rec.name, States: states})
	for id := range s.IDs().From(0) {
		t := m.taskHead(id)
		if !followsKeyOrder(t) {
			continue
		}
		q.ordering = from
		class := m.recordClassOf(t)
		q.ordering = to
		if t.State == Dead {
			t, _ = m.tasks.Get(id) // its payload counts towards the size of its list
			m.moveRecord(t, class, m.recordClassOf(t))
		}
		if position := q.linePosition(t); position.ID != 0 {
			q.taskKey(t).line.Add(position)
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

// findCycleWithKeyOrder returns the indexes of tasks of a batch that wait for each other in a cycle, or nil. Ids
// follow the indexes, so beside its parents a task of an ordered queue waits for the one before it.
func (m *Machine) findCycleWithKeyOrder(n int, spec func(int) *fsmpb.TaskSpec) []uint64 {
	last, previous := make(map[*queueState]map[string]uint32), make(map[int]uint32)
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

// WaitsBehind returns the first task of t's key if that is another one and t waits for it, else 0.
func (m *Machine) WaitsBehind(t *Task) uint64 {
	q := m.queueStates[t.Queue]
	if q.ordering == Unordered || !t.IsPending() || !followsKeyOrder(t) {
		return 0
	}
	if first := q.lineHead(q.keys[t.ConcurrencyKey()]); first != t.ID {
		return first
	}
	return 0
}

// overtakesByMove reports whether a bulk update would move t away from a task that it waits behind. The
// update goes by id, so a first task that is older or does not wait is one that stays.
func (m *Machine) overtakesByMove(t *Task, c *fsmpb.Change) bool {
	if c == nil || !changesQueue(t, c) {
		return false
	}
	id := m.WaitsBehind(t)
	return id != 0 && (id < t.ID || !m.taskHead(id).IsPending())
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
	for id := range q.failedHeads.From(0) {
		if len(out) == n {
			break
		}
		t, _ := p.m.tasks.Get(id)
		out = append(out, BlockedKey{t.ConcurrencyKey(), t, q.keys[t.ConcurrencyKey()].line.Len() - 1})
	}
	return out
}
