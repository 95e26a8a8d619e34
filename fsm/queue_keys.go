package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// Concurrency keys limit how many tasks of a queue with the same key run concurrently.

// keyFreeList holds dropped keys for reuse. If each task has its own key, a key and its lane would
// otherwise be allocated for every task.
type keyFreeList []*concurrencyKey

// maxFreeKeys is the maximum length of a keyFreeList. It is enough for the keys of a few large
// batches, and that many keys take less than 1 MiB.
const maxFreeKeys = 1 << 12

// ensureKey returns the named key, and creates it if it is not in use.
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
	k.name = name
	k.queue = q
	k.atLimit = q.defaultKeyLimit == 0 && name != ""
	if q.keys == nil {
		q.keys = make(map[string]*concurrencyKey)
	}
	q.keys[name] = k
	return k
}

// taskKey is like ensureKey for the concurrency key of a task. Tasks with equal extras can share
// one numbered copy of them. taskKey uses that number as an index into a cache, which avoids
// hashing the key's name.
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

// dropKey removes a key that has no tasks.
func (q *queueState) dropKey(k *concurrencyKey) {
	delete(q.keys, k.name)
	k.queue = nil // recentKeys may still refer to the key
	k.inlineLane.ready.Free()
	k.orderedTasks.Free()
	if len(q.m.freeKeys) < maxFreeKeys {
		k.name = ""
		q.m.freeKeys = append(q.m.freeKeys, k)
	}
}

// ensureLane returns the list of the key's tasks (its lane) within the ready list f, and creates it
// if necessary. A key has one lane for each distinct set of requirements among its tasks.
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

// add adds a ready task of the concurrency key k. If the task now comes first at its priority in
// ln, and k is not blocked, the task also replaces the previous first task in the ready list.
func (ln *keyLane) add(q *queueState, k *concurrencyKey, it index.Key) {
	head, found := ln.first(it.Priority)
	ln.ready.Add(it)
	if q.fairShare && !found {
		q.joinRounds(k, it.Priority)
	}
	if k.atLimit || (found && head.Before(it)) {
		return
	}
	if found {
		ln.list.remove(&ln.list.firstPerLane, q.readyListKey(k, head))
	}
	ln.list.add(&ln.list.firstPerLane, q.readyListKey(k, it))
}

// remove removes a ready task of the concurrency key k. If the task came first at its priority in
// ln, its successor takes its place in the ready list.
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
		q.markKeyIfDrained(k, it.Priority)
	}
}

// first returns the task in ln that starts first among those with the given priority.
func (ln *keyLane) first(priority int32) (index.Key, bool) {
	return ln.ready.FirstWithPriority(priority)
}

// forEachFirstPerPriority calls f once for each priority in ln, with the task of that priority that
// starts first.
func (ln *keyLane) forEachFirstPerPriority(f func(index.Key)) {
	it, ok := ln.ready.First()
	for ok {
		f(it)
		it, ok = ln.ready.NextPriority(it)
	}
}

// updateKey applies the concurrency and rate limits of a key to its ready tasks. While a limit is
// reached, the key's tasks are taken out of the ready lists. It also drops the key's empty task
// lists (lanes), and the key itself if it is no longer used.
func (q *queueState) updateKey(k *concurrencyKey) {
	freeSlots := max(q.keyLimit(k.name)-k.running, 0)
	if base.Mutated("S9") {
		freeSlots = max(q.keyLimit(k.name)+1-k.running, 0)
	}
	opensAt := q.keyOpensAt(k.name)
	switch {
	case k.name == "": // the tasks without a key in a fair-share queue, to which no limit per key applies
		freeSlots = math.MaxInt
	case opensAt > q.m.now:
		freeSlots = 0
	default:
		opensAt = 0
	}
	if blocked := freeSlots == 0; blocked != k.atLimit {
		k.atLimit = blocked
		for _, ln := range k.lanes {
			ln.forEachFirstPerPriority(func(it index.Key) {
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
	q.eligibleOvercount -= k.eligibleOvercount
	k.eligibleOvercount = max(eligible-freeSlots, 0)
	q.eligibleOvercount += k.eligibleOvercount
	if len(k.lanes) == 0 {
		opensAt = 0
	}
	q.m.setKeyOpensAt(q, k, opensAt)
	if len(k.lanes) == 0 && k.running == 0 && k.orderedTasks.Len() == 0 {
		q.dropKey(k)
	}
}

// updateKeys updates every key after the limit has changed.
func (q *queueState) updateKeys() {
	for _, k := range q.keys { // order-free: each key has its own tasks, and the counts are sums
		q.updateKey(k)
	}
}

// isWithinLimits reports whether t may run in addition to the running tasks, within the concurrency
// limits of the queue and of its key. The limits do not apply to targets of broadcasts.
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
	return k == nil || k.running < q.keyLimit(k.name)
}
