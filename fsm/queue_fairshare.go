package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
)

// A fair-share queue serves its concurrency keys by weighted round robin, separately for each
// priority. This keeps any key from getting ahead of its weighted share (S24). All tasks without a
// key count as one key.
//
// A turn is a key's chance to start one task. In every round, each key with waiting tasks has as
// many turns as its weight, evenly spread. The key with the earliest turn starts its first task.
//
// A new key gets its first turn after the last turn that any key has taken. It therefore gets no
// extra turns for the rounds that it has missed. However many new keys arrive, the keys that are
// already waiting have their turns first.
//
// A turn is represented by an integer in virtual time, where round r starts at r·roundLength. The
// ready lists (queue_pool.go) normally sort tasks by the time at which they became eligible. In a
// fair-share queue they sort by the next turn of the task's key instead. Every ready task is then
// in a keyTaskList, even if it has no key.

// roundLength is the length of one round of the fair-share round robin, in virtual time. A key of
// weight w is served at multiples of 1/w of a round. The length is so large that two different
// fractions of this kind never round to the same integer.
const roundLength = 1 << 20

// keyRoundRobin is the state of the weighted round robin among a queue's concurrency keys, for the
// tasks of one priority.
type keyRoundRobin struct {
	priority              int32
	lastServedVirtualTime int64                      // the latest virtual time at which a key was served
	virtualTimeByKey      ordered.Map[string, int64] // concurrency key → the virtual time at which it is served next
}

// priorityKey identifies a concurrency key among the tasks of one priority.
type priorityKey struct {
	priority int32
	key      string
}

// nextVirtualTimeForWeight returns the first virtual time, later than at, at which the round robin serves a key of
// the given weight.
func nextVirtualTimeForWeight(at, weight int64) int64 {
	round, part := at/roundLength, at%roundLength
	next := part*weight/roundLength + 1
	return round*roundLength + (next*roundLength+weight-1)/weight
}

// keyWeight returns the fair-share weight of a concurrency key, which is how many tasks it may
// start in each round of the round robin.
func (q *queueState) keyWeight(key string) int64 {
	return int64(min(max(q.rec.settings.GetWeights()[key], 1), MaxWeight))
}

// findRoundRobin searches rec.roundRobinByPriority for the given priority. It returns the index of
// that priority's entry and true, or the index at which to insert the entry and false.
func (rec *queueRecord) findRoundRobin(priority int32) (int, bool) {
	return slices.BinarySearchFunc(rec.roundRobinByPriority, priority, func(r keyRoundRobin, priority int32) int {
		switch {
		case r.priority > priority:
			return -1
		case r.priority < priority:
			return 1
		}
		return 0
	})
}

// readyListKey returns the sort key that a ready list uses for a task of the concurrency key k.
// Normally that is the task's own sort key. A fair-share queue replaces the time in the sort key
// with the virtual time at which the round robin next serves k.
func (q *queueState) readyListKey(k *concurrencyKey, it index.Key) index.Key {
	if !q.fairShare {
		return it
	}
	i, _ := q.rec.findRoundRobin(it.Priority)
	it.At, _ = q.rec.roundRobinByPriority[i].virtualTimeByKey.Get(k.name)
	return it
}

// addKeyToRoundRobin adds a concurrency key to the fair-share round robin of a priority, unless the key
// already takes part.
func (q *queueState) addKeyToRoundRobin(k *concurrencyKey, priority int32) {
	delete(q.emptyRoundRobinKeys, priorityKey{priority, k.name})
	i, found := q.rec.findRoundRobin(priority)
	if found {
		if _, has := q.rec.roundRobinByPriority[i].virtualTimeByKey.Get(k.name); has {
			return
		}
	}
	rec := q.m.editQueue(q)
	if !found {
		rec.roundRobinByPriority = slices.Insert(rec.roundRobinByPriority, i, keyRoundRobin{priority: priority, virtualTimeByKey: ordered.NewMap[string, int64]()})
		q.m.recordHashSum += q.hashRoundRobin(&rec.roundRobinByPriority[i])
	}
	q.setKeyVirtualTime(&rec.roundRobinByPriority[i], k.name, nextVirtualTimeForWeight(rec.roundRobinByPriority[i].lastServedVirtualTime, q.keyWeight(k.name)))
}

// setKeyVirtualTime sets the virtual time at which a concurrency key is served next. r must belong to a
// writable record (see Machine.editQueue).
func (q *queueState) setKeyVirtualTime(r *keyRoundRobin, key string, at int64) {
	if old, had := r.virtualTimeByKey.Set(key, at); had {
		q.m.recordHashSum -= q.hashKeyVirtualTime(r.priority, key, old)
	}
	q.m.recordHashSum += q.hashKeyVirtualTime(r.priority, key, at)
}

func (q *queueState) hashKeyVirtualTime(priority int32, key string, at int64) base.Hash {
	return base.Hash(0).Text(q.rec.name).Word(uint64(uint32(priority))).Text(key).Word(uint64(at))
}

func (q *queueState) hashRoundRobin(r *keyRoundRobin) base.Hash {
	return base.Hash(1).Text(q.rec.name).Word(uint64(uint32(r.priority))).Word(uint64(r.lastServedVirtualTime))
}

// markKeyIfNoReadyTasks marks a concurrency key for removal from the round robin of a priority, if
// the key has no ready task of that priority. The removal is delayed until the queue next starts a
// task. The key therefore keeps its position if it gets another task before then, such as a
// replacement for its only task.
func (q *queueState) markKeyIfNoReadyTasks(k *concurrencyKey, priority int32) {
	for _, keyList := range k.taskLists {
		if _, found := keyList.first(priority); found {
			return
		}
	}
	if q.emptyRoundRobinKeys == nil {
		q.emptyRoundRobinKeys = make(map[priorityKey]struct{})
	}
	q.emptyRoundRobinKeys[priorityKey{priority, k.name}] = struct{}{}
}

// dropEmptyRoundRobinKeys removes the concurrency keys that have no waiting tasks from the fair-share round
// robin.
func (m *Machine) dropEmptyRoundRobinKeys(q *queueState) {
	if len(q.emptyRoundRobinKeys) == 0 {
		return
	}
	rec := m.editQueue(q)
	for k := range q.emptyRoundRobinKeys { // order-free: each key is independent
		i, _ := rec.findRoundRobin(k.priority)
		r := &rec.roundRobinByPriority[i]
		at, _ := r.virtualTimeByKey.Delete(k.key)
		m.recordHashSum -= q.hashKeyVirtualTime(k.priority, k.key, at)
		if r.virtualTimeByKey.Len() == 0 {
			m.recordHashSum -= q.hashRoundRobin(r)
			rec.roundRobinByPriority = slices.Delete(rec.roundRobinByPriority, i, i+1)
		}
	}
	clear(q.emptyRoundRobinKeys)
}

// advanceRoundRobin records in the fair-share round robin that t is about to start. It computes when t's
// concurrency key is served next, and moves the key's tasks to that position in the ready lists. A
// key that no worker could serve for a while may be long overdue, but gets no extra starts to make
// up for that.
func (m *Machine) advanceRoundRobin(q *queueState, t *Task) {
	if !q.fairShare {
		return
	}
	m.dropEmptyRoundRobinKeys(q)
	k := q.ensureKey(t.ConcurrencyKey())
	k.updateNextTasksInReadyLists(q, t.Priority, (*readyList).removeTask)
	rec := m.editQueue(q)
	i, _ := rec.findRoundRobin(t.Priority)
	r := &rec.roundRobinByPriority[i]
	turn, _ := r.virtualTimeByKey.Get(k.name)
	m.recordHashSum -= q.hashRoundRobin(r)
	r.lastServedVirtualTime = max(r.lastServedVirtualTime, turn)
	m.recordHashSum += q.hashRoundRobin(r)
	q.setKeyVirtualTime(r, k.name, nextVirtualTimeForWeight(r.lastServedVirtualTime, q.keyWeight(k.name)))
	k.updateNextTasksInReadyLists(q, t.Priority, (*readyList).addTask)
}

// updateNextTasksInReadyLists adds the key's next tasks of one priority to the ready lists, or
// removes them. The key has one next task for each ready list in which it has tasks. change is
// readyList.addTask or readyList.removeTask. It does nothing while the key is at its concurrency or
// rate limit.
func (k *concurrencyKey) updateNextTasksInReadyLists(q *queueState, priority int32, change func(*readyList, *index.Sorted, index.Key)) {
	if k.atConcurrencyOrRateLimit {
		return
	}
	for _, keyList := range k.taskLists {
		if it, found := keyList.first(priority); found {
			change(keyList.readyList, &keyList.readyList.nextTasksOfKeys, q.readyListKey(k, it))
		}
	}
}

// reindexForFairShareChange rearranges all ready tasks when fair sharing is turned on or off. It
// calls installSettings midway, which must put the new settings into effect. The cost is O(keys),
// whatever the backlog.
func (q *queueState) reindexForFairShareChange(installSettings func()) {
	pools := []*readyPool{&q.unrestrictedPool}
	for _, p := range q.pools { // order-free: each pool is independent
		pools = append(pools, p)
	}
	for _, p := range pools {
		p.clearMergedLists()
	}
	q.updateNextTasksOfAllKeys((*readyList).removeTask)
	if q.fairShare {
		q.moveKeylessTasksFromEmptyKey()
	}
	q.clearRoundRobins()
	installSettings()
	if q.fairShare {
		for _, p := range pools {
			q.moveKeylessTasksToEmptyKey(p)
		}
		for _, k := range q.keys { // order-free: each key joins the round robin independently
			for _, keyList := range k.taskLists {
				keyList.forEachFirstPerPriority(func(it index.Key) { q.addKeyToRoundRobin(k, it.Priority) })
			}
		}
	}
	q.updateNextTasksOfAllKeys((*readyList).addTask)
	for _, p := range pools {
		p.buildMergedLists()
	}
}

// updateNextTasksOfAllKeys adds the next tasks of every concurrency key to the ready lists, or
// removes them, for all priorities. It skips the keys that are at their limits. change is
// readyList.addTask or readyList.removeTask.
func (q *queueState) updateNextTasksOfAllKeys(change func(*readyList, *index.Sorted, index.Key)) {
	for _, k := range q.keys { // order-free: each key has its own tasks
		for _, keyList := range k.taskLists {
			if !k.atConcurrencyOrRateLimit {
				keyList.forEachFirstPerPriority(func(it index.Key) {
					change(keyList.readyList, &keyList.readyList.nextTasksOfKeys, q.readyListKey(k, it))
				})
			}
		}
	}
}

// moveKeylessTasksToEmptyKey prepares a pool for fair sharing. It moves the tasks without a
// concurrency key into per-key lists (keyTaskList) under the key "", so that they take turns like the
// tasks of any other key.
func (q *queueState) moveKeylessTasksToEmptyKey(p *readyPool) {
	for _, c := range p.groups { // order-free: each capabilityGroup has its own ready lists
		for _, f := range []*readyList{&c.concurrentTasks, &c.soloTasks} {
			if f.keylessTasks.Len() > 0 {
				keyList := q.ensureKey("").ensureTaskList(p, f)
				keyList.readyTasks, f.keylessTasks = f.keylessTasks, index.Sorted{}
				keyList.startableCount = keyList.readyTasks.Len()
			}
		}
	}
}

// moveKeylessTasksFromEmptyKey undoes moveKeylessTasksToEmptyKey for all pools. It moves the tasks
// without a concurrency key back to readyList.keylessTasks.
func (q *queueState) moveKeylessTasksFromEmptyKey() {
	if k := q.keys[""]; k != nil {
		for _, keyList := range k.taskLists {
			keyList.readyList.keylessTasks = keyList.readyTasks
		}
		delete(q.keys, "")
		*k = concurrencyKey{}
	}
}

// clearRoundRobins discards the state of the fair-share round robin, for all priorities.
func (q *queueState) clearRoundRobins() {
	if len(q.rec.roundRobinByPriority) == 0 {
		return
	}
	rec := q.m.editQueue(q)
	for i := range rec.roundRobinByPriority {
		r := &rec.roundRobinByPriority[i]
		q.m.recordHashSum -= q.hashRoundRobin(r)
		r.virtualTimeByKey.Scan(func(key string, at int64) bool {
			q.m.recordHashSum -= q.hashKeyVirtualTime(r.priority, key, at)
			return true
		})
	}
	rec.roundRobinByPriority, q.emptyRoundRobinKeys = nil, nil
}

func encodeRoundRobins(all []keyRoundRobin) (out []*fsmpb.RoundsRecord) {
	for _, r := range all {
		out = append(out, &fsmpb.RoundsRecord{Priority: r.priority, At: r.lastServedVirtualTime, Turns: encodeKeyTimes(r.virtualTimeByKey)})
	}
	return out
}

// loadRoundRobins restores the state of the fair-share round robin from a snapshot. The tasks are loaded
// later.
func (q *queueState) loadRoundRobins(records []*fsmpb.RoundsRecord) error {
	for i, from := range records {
		r := keyRoundRobin{priority: from.Priority, lastServedVirtualTime: from.At, virtualTimeByKey: ordered.NewMap[string, int64]()}
		if (i > 0 && records[i-1].Priority <= r.priority) || r.lastServedVirtualTime < 0 || len(from.Turns) == 0 || !q.fairShare {
			return base.ErrInconsistent
		}
		for j, t := range from.Turns {
			if (j > 0 && from.Turns[j-1].Key >= t.Key) || t.At <= 0 {
				return base.ErrInconsistent
			}
			q.setKeyVirtualTime(&r, t.Key, t.At)
		}
		q.m.recordHashSum += q.hashRoundRobin(&r)
		q.rec.roundRobinByPriority = append(q.rec.roundRobinByPriority, r)
	}
	return nil
}

// rebuildEmptyRoundRobinKeys finds the concurrency keys that are in the round robin but have no
// waiting tasks, and adds them to q.emptyRoundRobinKeys. Call it after the tasks of a snapshot are
// loaded.
func (q *queueState) rebuildEmptyRoundRobinKeys() {
	for i := range q.rec.roundRobinByPriority {
		r := &q.rec.roundRobinByPriority[i]
		r.virtualTimeByKey.Scan(func(key string, _ int64) bool {
			k := q.keys[key]
			if k == nil {
				k = &concurrencyKey{name: key}
			}
			q.markKeyIfNoReadyTasks(k, r.priority)
			return true
		})
	}
}

func encodeKeyTimes(times ordered.Map[string, int64]) (out []*fsmpb.KeyTimeRecord) {
	if times != nil {
		for key, at := range times.Scan {
			out = append(out, &fsmpb.KeyTimeRecord{Key: key, At: at})
		}
	}
	return out
}
