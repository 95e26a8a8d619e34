package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// Concurrency keys limit how many tasks of a queue with the same key run concurrently.

// keyFreeList holds dropped keys for reuse. If each task has its own key, a key and its task list
// would otherwise be allocated for every task.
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
	k.atConcurrencyOrRateLimit = q.defaultKeyLimit == 0 && name != ""
	if q.keys == nil {
		q.keys = make(map[string]*concurrencyKey)
	}
	q.keys[name] = k
	return k
}

// ensureKeyForTask returns the concurrency key of t, and creates it if it is not in use. Tasks with
// equal optional fields can share one TaskExtras, which then has a small unique number. That number
// is used as an index into a cache of keys, which avoids hashing the key's name.
func (q *queueState) ensureKeyForTask(t *Task) *concurrencyKey {
	x := t.Extras
	if x == nil || x.SharedNumber() == 0 {
		return q.ensureKey(t.ConcurrencyKey())
	}
	for len(q.m.concurrencyKeyCache) <= int(x.SharedNumber()) {
		q.m.concurrencyKeyCache = append(q.m.concurrencyKeyCache, nil)
	}
	recent := &q.m.concurrencyKeyCache[x.SharedNumber()]
	if k := *recent; k == nil || k.queue != q || k.name != x.ConcurrencyKey {
		*recent = q.ensureKey(x.ConcurrencyKey)
	}
	return *recent
}

// dropKey removes a key that has no tasks.
func (q *queueState) dropKey(k *concurrencyKey) {
	delete(q.keys, k.name)
	k.queue = nil // concurrencyKeyCache may still refer to the key
	k.inlineTaskList.readyTasks.Free()
	k.orderedTasks.Free()
	if len(q.m.freeKeys) < maxFreeKeys {
		k.name = ""
		q.m.freeKeys = append(q.m.freeKeys, k)
	}
}

// ensureTaskList returns the list of the key's tasks within the ready list f, and creates it if
// necessary. A key has one such list for each distinct set of requirements among its tasks.
func (k *concurrencyKey) ensureTaskList(p *readyPool, f *readyList) *keyTaskList {
	for _, keyList := range k.taskLists {
		if keyList.readyList == f {
			return keyList
		}
	}
	keyList := &k.inlineTaskList
	if keyList.readyList != nil {
		keyList = new(keyTaskList)
	}
	keyList.pool, keyList.readyList = p, f
	k.taskLists = append(k.taskLists, keyList)
	return keyList
}

// add adds a ready task to the list, which belongs to the concurrency key k. The ready list holds
// only the key's next task at each priority. If the new task becomes that next task, it replaces
// the previous one in the ready list, unless k is at its limit.
func (keyList *keyTaskList) add(q *queueState, k *concurrencyKey, it index.Key) {
	head, found := keyList.first(it.Priority)
	keyList.readyTasks.Add(it)
	if q.fairShare && !found {
		q.addKeyToRoundRobin(k, it.Priority)
	}
	if k.atConcurrencyOrRateLimit || (found && head.Before(it)) {
		return
	}
	if found {
		keyList.readyList.removeTask(&keyList.readyList.nextTasksOfKeys, q.readyListKey(k, head))
	}
	keyList.readyList.addTask(&keyList.readyList.nextTasksOfKeys, q.readyListKey(k, it))
}

// remove removes a ready task from the list, which belongs to the concurrency key k. If it was the
// list's next task at its priority, its successor takes its place in the ready list.
func (keyList *keyTaskList) remove(q *queueState, k *concurrencyKey, it index.Key) {
	head, _ := keyList.first(it.Priority)
	keyList.readyTasks.Remove(it)
	if head.ID != it.ID {
		return
	}
	next, found := keyList.first(it.Priority)
	if !k.atConcurrencyOrRateLimit {
		keyList.readyList.removeTask(&keyList.readyList.nextTasksOfKeys, q.readyListKey(k, it))
		if found {
			keyList.readyList.addTask(&keyList.readyList.nextTasksOfKeys, q.readyListKey(k, next))
		}
	}
	if q.fairShare && !found {
		q.markKeyIfNoReadyTasks(k, it.Priority)
	}
}

// first returns the list's next task to start among those with the given priority.
func (keyList *keyTaskList) first(priority int32) (index.Key, bool) {
	return keyList.readyTasks.FirstWithPriority(priority)
}

// forEachFirstPerPriority calls f with the list's next task to start at each priority.
func (keyList *keyTaskList) forEachFirstPerPriority(f func(index.Key)) {
	it, ok := keyList.readyTasks.First()
	for ok {
		f(it)
		it, ok = keyList.readyTasks.NextPriority(it)
	}
}

// enforceKeyLimits applies the concurrency and rate limits of a key to its ready tasks. While a
// limit is reached, the key's tasks are taken out of the ready lists. It also drops the key's empty
// task lists, and the key itself if it is no longer used.
func (q *queueState) enforceKeyLimits(k *concurrencyKey) {
	freeSlots := max(q.keyLimit(k.name)-k.runningCount, 0)
	if base.Mutated("S9") {
		freeSlots = max(q.keyLimit(k.name)+1-k.runningCount, 0)
	}
	opensAt := q.keyRateTokenAvailableAt(k.name)
	switch {
	case k.name == "": // the tasks without a key in a fair-share queue, to which no limit per key applies
		freeSlots = math.MaxInt
	case opensAt > q.m.now:
		freeSlots = 0
	default:
		opensAt = 0
	}
	if blocked := freeSlots == 0; blocked != k.atConcurrencyOrRateLimit {
		k.atConcurrencyOrRateLimit = blocked
		for _, keyList := range k.taskLists {
			keyList.forEachFirstPerPriority(func(it index.Key) {
				if blocked {
					keyList.readyList.removeTask(&keyList.readyList.nextTasksOfKeys, q.readyListKey(k, it))
				} else {
					keyList.readyList.addTask(&keyList.readyList.nextTasksOfKeys, q.readyListKey(k, it))
				}
			})
		}
	}
	remaining, eligible := k.taskLists[:0], 0
	for _, keyList := range k.taskLists {
		n := min(keyList.readyTasks.Len(), freeSlots)
		eligible += n
		if n != keyList.startableCount {
			q.addStartableCount(keyList.pool, keyList.readyList, n-keyList.startableCount)
			keyList.startableCount = n
		}
		if keyList.readyTasks.Len() > 0 {
			remaining = append(remaining, keyList)
		} else {
			keyList.pool, keyList.readyList = nil, nil
		}
	}
	clear(k.taskLists[len(remaining):])
	k.taskLists = remaining
	q.startableCountExcess -= k.startableCountExcess
	k.startableCountExcess = max(eligible-freeSlots, 0)
	q.startableCountExcess += k.startableCountExcess
	if len(k.taskLists) == 0 {
		opensAt = 0
	}
	q.m.setKeyThrottledUntil(q, k, opensAt)
	if len(k.taskLists) == 0 && k.runningCount == 0 && k.orderedTasks.Len() == 0 {
		q.dropKey(k)
	}
}

// enforceLimitsOfAllKeys calls enforceKeyLimits for every concurrency key of the queue. Call it
// after a change that may affect the limits of all keys.
func (q *queueState) enforceLimitsOfAllKeys() {
	for _, k := range q.keys { // order-free: each key has its own tasks, and the counts are sums
		q.enforceKeyLimits(k)
	}
}

// isWithinLimits reports whether t may run in addition to the running tasks, within the concurrency
// limits of the queue, its kind and its key. The limits do not apply to targets of broadcasts.
func (q *queueState) isWithinLimits(t *Task) bool {
	if t.Target() != nil {
		return true
	}
	if q.runningCount() >= q.maxRunning || q.limiterByKind[t.Kind].isAtConcurrencyLimit() {
		return false
	}
	if t.Extras == nil || t.Extras.ConcurrencyKey == "" {
		return true
	}
	k := q.keys[t.Extras.ConcurrencyKey]
	return k == nil || k.runningCount < q.keyLimit(k.name)
}
