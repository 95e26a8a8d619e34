package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// Concurrency keys limit how many tasks of a queue with the same key run at once.

// spareKeys are keys that were dropped, to be used again: where each task has a key of its own, a key
// and its lane come and go with every task.
type spareKeys []*concurrencyKey

// maxSpareKeys covers what a few large batches hold, and takes less than 1 MiB.
const maxSpareKeys = 1 << 12

// keyOf returns a key, and creates it if it is not in use.
func (q *queueState) keyOf(name string) *concurrencyKey {
	if k := q.keys[name]; k != nil {
		return k
	}
	var k *concurrencyKey
	if last := len(q.m.spareKeys) - 1; last >= 0 {
		k = q.m.spareKeys[last]
		q.m.spareKeys[last] = nil
		q.m.spareKeys = q.m.spareKeys[:last]
	} else {
		k = new(concurrencyKey)
	}
	k.name, k.queue, k.atLimit = name, q, q.perKey == 0 && name != ""
	if q.keys == nil {
		q.keys = make(map[string]*concurrencyKey)
	}
	q.keys[name] = k
	return k
}

// keyOfTask is keyOf for a task's key. The number of shared extras finds the one that was used last
// without hashing its name.
func (q *queueState) keyOfTask(t *Task) *concurrencyKey {
	x := t.Extras
	if x == nil || x.SharedNumber() == 0 {
		return q.keyOf(t.ConcurrencyKey())
	}
	for len(q.m.recentKeys) <= int(x.SharedNumber()) {
		q.m.recentKeys = append(q.m.recentKeys, nil)
	}
	recent := &q.m.recentKeys[x.SharedNumber()]
	if k := *recent; k == nil || k.queue != q || k.name != x.ConcurrencyKey {
		*recent = q.keyOf(x.ConcurrencyKey)
	}
	return *recent
}

// dropKey drops a key without tasks.
func (q *queueState) dropKey(k *concurrencyKey) {
	delete(q.keys, k.name)
	k.queue = nil // recentKeys may keep it
	k.own.ready.Free()
	k.line.Free()
	if len(q.m.spareKeys) < maxSpareKeys {
		k.name = ""
		q.m.spareKeys = append(q.m.spareKeys, k)
	}
}

// laneOf returns the key's lane in a ready list, and creates it if needed. A key has as many lanes
// as its tasks have different requirements.
func (k *concurrencyKey) laneOf(p *pool, f *readyList) *lane {
	for _, ln := range k.lanes {
		if ln.list == f {
			return ln
		}
	}
	ln := &k.own
	if ln.list != nil {
		ln = new(lane)
	}
	ln.pool, ln.list = p, f
	k.lanes = append(k.lanes, ln)
	return ln
}

// add adds a task to its lane. If it is the first of its priority there, the ready list gets it,
// too.
func (ln *lane) add(q *queueState, k *concurrencyKey, it index.Key) {
	head, some := ln.first(it.Priority)
	ln.ready.Add(it)
	if q.shares && !some {
		q.joinRounds(k, it.Priority)
	}
	if k.atLimit || some && head.Before(it) {
		return
	}
	if some {
		ln.list.remove(&ln.list.firstPerLane, q.placeOf(k, head))
	}
	ln.list.add(&ln.list.firstPerLane, q.placeOf(k, it))
}

// remove removes a task from its lane. The next one of its priority takes its place in the ready
// list.
func (ln *lane) remove(q *queueState, k *concurrencyKey, it index.Key) {
	head, _ := ln.first(it.Priority)
	ln.ready.Remove(it)
	if head.ID != it.ID {
		return
	}
	next, some := ln.first(it.Priority)
	if !k.atLimit {
		ln.list.remove(&ln.list.firstPerLane, q.placeOf(k, it))
		if some {
			ln.list.add(&ln.list.firstPerLane, q.placeOf(k, next))
		}
	}
	if q.shares && !some {
		q.noteLeft(k, it.Priority)
	}
}

// first returns the first task of that priority in the lane.
func (ln *lane) first(priority int32) (index.Key, bool) { return ln.ready.FirstWithPriority(priority) }

// eachFirst calls f with the first task of every priority in the lane.
func (ln *lane) eachFirst(f func(index.Key)) {
	it, ok := ln.ready.First()
	for ok {
		f(it)
		it, ok = ln.ready.NextPriority(it)
	}
}

// updateKey applies a key's limit to its lanes: when it is reached, they are taken out of their
// ready lists. A key that is no longer used is dropped.
func (q *queueState) updateKey(k *concurrencyKey) {
	room := max(q.limitOf(k.name)-k.held, 0)
	if base.Mutated("S9") {
		room = max(q.limitOf(k.name)+1-k.held, 0)
	}
	opensAt := q.keyOpensAt(k.name)
	switch {
	case k.name == "": // a lane of a queue that shares; no limit per key holds it back
		room = math.MaxInt
	case opensAt > q.m.now:
		room = 0
	default:
		opensAt = 0
	}
	if shut := room == 0; shut != k.atLimit {
		k.atLimit = shut
		for _, ln := range k.lanes {
			ln.eachFirst(func(it index.Key) {
				if shut {
					ln.list.remove(&ln.list.firstPerLane, q.placeOf(k, it))
				} else {
					ln.list.add(&ln.list.firstPerLane, q.placeOf(k, it))
				}
			})
		}
	}
	left, eligible := k.lanes[:0], 0
	for _, ln := range k.lanes {
		n := min(ln.ready.Len(), room)
		eligible += n
		if n != ln.n {
			q.count(ln.pool, ln.list, n-ln.n)
			ln.n = n
		}
		if ln.ready.Len() > 0 {
			left = append(left, ln)
		} else {
			ln.pool, ln.list = nil, nil
		}
	}
	clear(k.lanes[len(left):])
	k.lanes = left
	q.surplus -= k.surplus
	k.surplus = max(eligible-room, 0)
	q.surplus += k.surplus
	if len(k.lanes) == 0 {
		opensAt = 0
	}
	q.m.setKeyDue(q, k, opensAt)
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

// hasRoomFor reports whether one more task, t, may run within the queue's limits, which do not
// apply to targets of broadcasts.
func (q *queueState) hasRoomFor(t *Task) bool {
	if t.Target() != nil {
		return true
	}
	if q.running() >= q.maxRunning {
		return false
	}
	if t.Extras == nil || t.Extras.ConcurrencyKey == "" {
		return true
	}
	k := q.keys[t.Extras.ConcurrencyKey]
	return k == nil || k.held < q.limitOf(k.name)
}
