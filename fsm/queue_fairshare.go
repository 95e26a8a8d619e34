package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// A fair-share queue serves its concurrency keys by weighted round robin, separately for each
// priority (S24). A turn is a key's chance to start one task. In every round, each key with waiting
// tasks has as many turns as its weight, evenly spread. All tasks without a key count as one key.
// The key with the earliest turn starts its first task.
//
// A new key gets its first turn after the last turn that any key has taken. It therefore gets no
// extra turns for the rounds that it has missed. However many new keys arrive, the keys that are
// already waiting have their turns first.
//
// A turn is represented by an integer in virtual time, where round r starts at r·roundLength. In
// the ready lists (queue_pool.go), the key's turn replaces a task's eligible time in the sort key.
// Every ready task is in a per-key list (a keyLane), even if it has no key.

// roundLength is the length of one round of the fair-share round robin, in virtual time. A key of
// weight w is served at multiples of 1/w of a round. The length is so large that two different
// fractions of this kind never round to the same integer.
const roundLength = 1 << 20

// roundState is the state of the weighted round robin among a queue's concurrency keys, for the
// tasks of one priority.
type roundState struct {
	priority int32
	lastTurn int64                      // the latest virtual time at which a key was served
	turns    ordered.Map[string, int64] // concurrency key → the virtual time at which it is served next
}

// priorityKey identifies a concurrency key among the tasks of one priority.
type priorityKey struct {
	priority int32
	key      string
}

// turnAfter returns the first virtual time, later than at, at which the round robin serves a key of
// the given weight.
func turnAfter(at, weight int64) int64 {
	round, part := at/roundLength, at%roundLength
	next := part*weight/roundLength + 1
	return round*roundLength + (next*roundLength+weight-1)/weight
}

// keyWeight returns the fair-share weight of a concurrency key, which is how many tasks it may
// start in each round of the round robin.
func (q *queueState) keyWeight(key string) int64 {
	return int64(min(max(q.rec.settings.GetWeights()[key], 1), MaxWeight))
}

// findRounds searches rec.rounds for the round-robin state of a priority. It returns the index of
// that state and true, or the index at which to insert it and false.
func (rec *queueRecord) findRounds(priority int32) (int, bool) {
	return slices.BinarySearchFunc(rec.rounds, priority, func(r roundState, priority int32) int {
		switch {
		case r.priority > priority:
			return -1
		case r.priority < priority:
			return 1
		}
		return 0
	})
}

// readyListKey returns the sort key under which a ready list holds the next task of the concurrency
// key k. That is normally the task's own sort key. In a fair-share queue, the time in it is
// replaced by the virtual time at which k is served next.
func (q *queueState) readyListKey(k *concurrencyKey, it index.Key) index.Key {
	if !q.fairShare {
		return it
	}
	i, _ := q.rec.findRounds(it.Priority)
	it.At, _ = q.rec.rounds[i].turns.Get(k.name)
	return it
}

// joinRounds adds a concurrency key to the fair-share round robin of a priority, unless the key
// already takes part.
func (q *queueState) joinRounds(k *concurrencyKey, priority int32) {
	delete(q.drainedKeys, priorityKey{priority, k.name})
	i, found := q.rec.findRounds(priority)
	if found {
		if _, has := q.rec.rounds[i].turns.Get(k.name); has {
			return
		}
	}
	rec := q.m.editQueue(q)
	if !found {
		rec.rounds = slices.Insert(rec.rounds, i, roundState{priority: priority, turns: ordered.NewMap[string, int64]()})
		q.m.hashSum += q.roundsHash(&rec.rounds[i])
	}
	q.setTurn(&rec.rounds[i], k.name, turnAfter(rec.rounds[i].lastTurn, q.keyWeight(k.name)))
}

// setTurn sets the virtual time at which a concurrency key is served next. r must belong to a
// writable record (see Machine.editQueue).
func (q *queueState) setTurn(r *roundState, key string, at int64) {
	if old, had := r.turns.Set(key, at); had {
		q.m.hashSum -= q.turnHash(r.priority, key, old)
	}
	q.m.hashSum += q.turnHash(r.priority, key, at)
}

func (q *queueState) turnHash(priority int32, key string, at int64) base.Hash {
	return base.Hash(0).Text(q.rec.name).Word(uint64(uint32(priority))).Text(key).Word(uint64(at))
}

func (q *queueState) roundsHash(r *roundState) base.Hash {
	return base.Hash(1).Text(q.rec.name).Word(uint64(uint32(r.priority))).Word(uint64(r.lastTurn))
}

// markKeyIfDrained adds a concurrency key to q.drainedKeys if it has no waiting task of the given
// priority. The key leaves the round robin only when the queue next starts a task. It therefore
// keeps its position if its only task is replaced by another.
func (q *queueState) markKeyIfDrained(k *concurrencyKey, priority int32) {
	for _, ln := range k.lanes {
		if _, found := ln.first(priority); found {
			return
		}
	}
	if q.drainedKeys == nil {
		q.drainedKeys = make(map[priorityKey]struct{})
	}
	q.drainedKeys[priorityKey{priority, k.name}] = struct{}{}
}

// dropDrainedKeys removes the concurrency keys that have no waiting tasks from the fair-share round
// robin.
func (m *Machine) dropDrainedKeys(q *queueState) {
	if len(q.drainedKeys) == 0 {
		return
	}
	rec := m.editQueue(q)
	for k := range q.drainedKeys { // order-free: each key is independent
		i, _ := rec.findRounds(k.priority)
		r := &rec.rounds[i]
		at, _ := r.turns.Delete(k.key)
		m.hashSum -= q.turnHash(k.priority, k.key, at)
		if r.turns.Len() == 0 {
			m.hashSum -= q.roundsHash(r)
			rec.rounds = slices.Delete(rec.rounds, i, i+1)
		}
	}
	clear(q.drainedKeys)
}

// takeTurn records in the fair-share round robin that t is about to start. It computes when t's
// concurrency key is served next, and moves the key's tasks to that position in the ready lists. A
// key that no worker could serve for a while may be long overdue, but gets no extra starts to make
// up for that.
func (m *Machine) takeTurn(q *queueState, t *Task) {
	if !q.fairShare {
		return
	}
	m.dropDrainedKeys(q)
	k := q.ensureKey(t.ConcurrencyKey())
	k.updateLaneHeads(q, t.Priority, (*readyList).remove)
	rec := m.editQueue(q)
	i, _ := rec.findRounds(t.Priority)
	r := &rec.rounds[i]
	turn, _ := r.turns.Get(k.name)
	m.hashSum -= q.roundsHash(r)
	r.lastTurn = max(r.lastTurn, turn)
	m.hashSum += q.roundsHash(r)
	q.setTurn(r, k.name, turnAfter(r.lastTurn, q.keyWeight(k.name)))
	k.updateLaneHeads(q, t.Priority, (*readyList).add)
}

// updateLaneHeads adds the key's next tasks of one priority to the ready lists, or removes them.
// The key has one such task for each ready list in which it has tasks. change is readyList.add or
// readyList.remove. It does nothing if the key is at its limit.
func (k *concurrencyKey) updateLaneHeads(q *queueState, priority int32, change func(*readyList, *index.Sorted, index.Key)) {
	if k.atLimit {
		return
	}
	for _, ln := range k.lanes {
		if it, found := ln.first(priority); found {
			change(ln.list, &ln.list.firstPerLane, q.readyListKey(k, it))
		}
	}
}

// switchFairShare turns fair sharing on or off, and rearranges all ready tasks accordingly. apply must
// install the new settings. The cost is O(keys), whatever the backlog.
func (q *queueState) switchFairShare(apply func()) {
	pools := []*readyPool{&q.unrestricted}
	for _, p := range q.pools { // order-free: each pool is independent
		pools = append(pools, p)
	}
	for _, p := range pools {
		p.unmergeAll()
	}
	q.updateAllLaneHeads((*readyList).remove)
	if q.fairShare {
		q.moveKeylessTasksFromLanes()
	}
	q.clearRounds()
	apply()
	if q.fairShare {
		for _, p := range pools {
			q.moveKeylessTasksToLanes(p)
		}
		for _, k := range q.keys { // order-free: each key joins the round robin independently
			for _, ln := range k.lanes {
				ln.forEachFirstPerPriority(func(it index.Key) { q.joinRounds(k, it.Priority) })
			}
		}
	}
	q.updateAllLaneHeads((*readyList).add)
	for _, p := range pools {
		p.mergeAll()
	}
}

// updateAllLaneHeads is like concurrencyKey.updateLaneHeads for all keys and priorities. It adds
// the next tasks of every key that is not at its limit to the ready lists, or removes them. change
// is readyList.add or readyList.remove.
func (q *queueState) updateAllLaneHeads(change func(*readyList, *index.Sorted, index.Key)) {
	for _, k := range q.keys { // order-free: each key has its own tasks
		for _, ln := range k.lanes {
			if !k.atLimit {
				ln.forEachFirstPerPriority(func(it index.Key) { change(ln.list, &ln.list.firstPerLane, q.readyListKey(k, it)) })
			}
		}
	}
}

// moveKeylessTasksToLanes prepares a pool for fair sharing. It moves the tasks without a
// concurrency key into per-key lists (keyLane) under the key "", so that they take turns like the
// tasks of any other key.
func (q *queueState) moveKeylessTasksToLanes(p *readyPool) {
	for _, c := range p.inUse { // order-free: each class has its own ready lists
		for _, f := range []*readyList{&c.shared, &c.exclusive} {
			if f.withoutKey.Len() > 0 {
				ln := q.ensureKey("").ensureLane(p, f)
				ln.ready, f.withoutKey = f.withoutKey, index.Sorted{}
				ln.eligible = ln.ready.Len()
			}
		}
	}
}

// moveKeylessTasksFromLanes undoes moveKeylessTasksToLanes for all pools. It moves the tasks
// without a concurrency key back to readyList.withoutKey.
func (q *queueState) moveKeylessTasksFromLanes() {
	if k := q.keys[""]; k != nil {
		for _, ln := range k.lanes {
			ln.list.withoutKey = ln.ready
		}
		delete(q.keys, "")
		*k = concurrencyKey{}
	}
}

// clearRounds discards the state of the fair-share round robin, for all priorities.
func (q *queueState) clearRounds() {
	if len(q.rec.rounds) == 0 {
		return
	}
	rec := q.m.editQueue(q)
	for i := range rec.rounds {
		r := &rec.rounds[i]
		q.m.hashSum -= q.roundsHash(r)
		r.turns.Scan(func(key string, at int64) bool {
			q.m.hashSum -= q.turnHash(r.priority, key, at)
			return true
		})
	}
	rec.rounds, q.drainedKeys = nil, nil
}

func encodeRounds(all []roundState) (out []*fsmpb.RoundsRecord) {
	for _, r := range all {
		out = append(out, &fsmpb.RoundsRecord{Priority: r.priority, At: r.lastTurn, Turns: encodeKeyTimes(r.turns)})
	}
	return out
}

// loadRounds restores the state of the fair-share round robin from a snapshot. The tasks are loaded
// later.
func (q *queueState) loadRounds(records []*fsmpb.RoundsRecord) error {
	for i, from := range records {
		r := roundState{priority: from.Priority, lastTurn: from.At, turns: ordered.NewMap[string, int64]()}
		if (i > 0 && records[i-1].Priority <= r.priority) || r.lastTurn < 0 || len(from.Turns) == 0 || !q.fairShare {
			return base.ErrInconsistent
		}
		for j, t := range from.Turns {
			if (j > 0 && from.Turns[j-1].Key >= t.Key) || t.At <= 0 {
				return base.ErrInconsistent
			}
			q.setTurn(&r, t.Key, t.At)
		}
		q.m.hashSum += q.roundsHash(&r)
		q.rec.rounds = append(q.rec.rounds, r)
	}
	return nil
}

// rebuildDrainedKeys finds the concurrency keys that are in the round robin but have no waiting
// tasks, and adds them to q.drainedKeys. Call it after the tasks of a snapshot are loaded.
func (q *queueState) rebuildDrainedKeys() {
	for i := range q.rec.rounds {
		r := &q.rec.rounds[i]
		r.turns.Scan(func(key string, _ int64) bool {
			k := q.keys[key]
			if k == nil {
				k = &concurrencyKey{name: key}
			}
			q.markKeyIfDrained(k, r.priority)
			return true
		})
	}
}
