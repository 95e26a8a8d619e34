package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// Concurrency keys limit how many tasks of a queue with the same key run at once.

// keyFreeList are keys that were dropped, to be used again: where each task has a key of its own, a key
// and its lane come and go with every task.
type keyFreeList []*concurrencyKey

// maxFreeKeys covers what a few large batches hold, and takes less than 1 MiB.
const maxFreeKeys = 1 << 12

// ensureKey returns a key, and creates it if it is not in use.
func (q *queueState) ensureKey(name string) *concurrencyKey {
	if k := q.keys[name]; k != nil {
		return k
	}
	var k *concurrencyKey
	if last := len(q.m.freeKeys) - 1; last >= 0 {
		k = q.m.freeKeys[last]
		q.m.freeKeys[last] = nil
		q.m.freeKeys = q.m.freeKeys[:last]
	} else {
		k = new(concurrencyKey)
	}
	k.name, k.queue, k.atLimit = name, q, q.defaultKeyLimit == 0 && name != ""
	if q.keys == nil {
		q.keys = make(map[string]*concurrencyKey)
	}
	q.keys[name] = k
	return k
}

// taskKey is keyOf for a task's key. The number of shared extras finds the one that was used last
// without hashing its name.
func (q *queueState) taskKey(t *Task) *concurrencyKey {
	x := t.Extras
	if x == nil || x.SharedNumber() == 0 {
		return q.ensureKey(t.ConcurrencyKey())
	}
	for len(q.m.recentKeys) <= int(x.SharedNumber()) {
		q.m.recentKeys = append(q.m.recentKeys, nil)
	}
	recent := &q.m.recentKeys[x.SharedNumber()]
	if k := *recent; k == nil || k.queue != q || k.name != x.ConcurrencyKey {
		*recent = q.ensureKey(x.ConcurrencyKey)
	}
	return *recent
}

// dropKey drops a key without tasks.
func (q *queueState) dropKey(k *concurrencyKey) {
	delete(q.keys, k.name)
	k.queue = nil // recentKeys may keep it
	k.inlineLane.ready.Free()
	k.line.Free()
	if len(q.m.freeKeys) < maxFreeKeys {
		k.name = ""
		q.m.freeKeys = append(q.m.freeKeys, k)
	}
}

// ensureLane returns the key's lane in a ready list, and creates it if needed. A key has as many lanes
// as its tasks have different requirements.
func (k *concurrencyKey) ensureLane(p *readyPool, f *readyList) *keyLane {
	for _, ln := range k.lanes {
		if ln.list == f {
			return ln
		}
	}
	ln := &k.inlineLane
	if ln.list != nil {
		ln = new(keyLane)
	}
	ln.pool, ln.list = p, f
	k.lanes = append(k.lanes, ln)
	return ln
}

// add adds a task to its lane. If it is the first of its priority there, the ready list gets it,
// too.
func (ln *keyLane) add(q *queueState, k *concurrencyKey, it index.Key) {
	head, found := ln.first(it.Priority)
	ln.ready.Add(it)
	if q.fairShare && !found {
		q.joinRounds(k, it.Priority)
	}
	if k.atLimit || found && head.Before(it) {
		return
	}
	if found {
		ln.list.remove(&ln.list.firstPerLane, q.readyListKey(k, head))
	}
	ln.list.add(&ln.list.firstPerLane, q.readyListKey(k, it))
}

// remove removes a task from its lane. The next one of its priority takes its place in the ready
// list.
func (ln *keyLane) remove(q *queueState, k *concurrencyKey, it index.Key) {
	head, _ := ln.first(it.Priority)
	ln.ready.Remove(it)
	if head.ID != it.ID {
		return
	}
	next, found := ln.first(it.Priority)
	if !k.atLimit {
		ln.list.remove(&ln.list.firstPerLane, q.readyListKey(k, it))
		if found {
			ln.list.add(&ln.list.firstPerLane, q.readyListKey(k, next))
		}
	}
	if q.fairShare && !found {
		q.markIfDeparted(k, it.Priority)
	}
}

// first returns the first task of that priority in the lane.
func (ln *keyLane) first(priority int32) (index.Key, bool) {
	return ln.ready.FirstWithPriority(priority)
}

// forEachFirst calls f with the first task of every priority in the lane.
func (ln *keyLane) forEachFirst(f func(index.Key)) {
	it, ok := ln.ready.First()
	for ok {
		f(it)
		it, ok = ln.ready.NextPriority(it)
	}
}

// updateKey applies a key's limit to its lanes: when it is reached, they are taken out of their
// ready lists. A key that is no longer used is dropped.
func (q *queueState) updateKey(k *concurrencyKey) {
	freeSlots := max(q.keyLimit(k.name)-k.held, 0)
	if base.Mutated("S9") {
		freeSlots = max(q.keyLimit(k.name)+1-k.held, 0)
	}
	opensAt := q.keyOpensAt(k.name)
	switch {
	case k.name == "": // a lane of a queue that shares; no limit per key holds it back
		freeSlots = math.MaxInt
	case opensAt > q.m.now:
		freeSlots = 0
	default:
		opensAt = 0
	}
	if blocked := freeSlots == 0; blocked != k.atLimit {
		k.atLimit = blocked
		for _, ln := range k.lanes {
			ln.forEachFirst(func(it index.Key) {
				if blocked {
					ln.list.remove(&ln.list.firstPerLane, q.readyListKey(k, it))
				} else {
					ln.list.add(&ln.list.firstPerLane, q.readyListKey(k, it))
				}
			})
		}
	}
	remaining, eligible := k.lanes[:0], 0
	for _, ln := range k.lanes {
		n := min(ln.ready.Len(), freeSlots)
		eligible += n
		if n != ln.eligible {
			q.countEligible(ln.pool, ln.list, n-ln.eligible)
			ln.eligible = n
		}
		if ln.ready.Len() > 0 {
			remaining = append(remaining, ln)
		} else {
			ln.pool, ln.list = nil, nil
		}
	}
	clear(k.lanes[len(remaining):])
	k.lanes = remaining
	q.surplus -= k.surplus
	k.surplus = max(eligible-freeSlots, 0)
	q.surplus += k.surplus
	if len(k.lanes) == 0 {
		opensAt = 0
	}
	q.m.setKeyOpensAt(q, k, opensAt)
	if len(k.lanes) == 0 && k.held == 0 && k.line.Len() == 0 {
		q.dropKey(k)
	}
}

// updateKeys updates every key after the limit has changed.
func (q *queueState) updateKeys() {
	for _, k := range q.keys { // order-free: each has lanes of its own, and the counts are sums
		q.updateKey(k)
	}
}

// isWithinLimits reports whether one more task, t, may run within the queue's limits, which do not
// apply to targets of broadcasts.
func (q *queueState) isWithinLimits(t *Task) bool {
	if t.Target() != nil {
		return true
	}
	if q.runningCount() >= q.maxRunning {
		return false
	}
	if t.Extras == nil || t.Extras.ConcurrencyKey == "" {
		return true
	}
	k := q.keys[t.Extras.ConcurrencyKey]
	return k == nil || k.held < q.keyLimit(k.name)
}
