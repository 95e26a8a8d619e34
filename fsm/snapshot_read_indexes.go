package fsm

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/search"
)

// cachedIndexes holds the parts of an index cache that a snapshotLoader needs while it loads tasks
// and idempotency keys. See snapshot_indexes.go.
type cachedIndexes struct {
	taskIDReader *cachedIDRangeReader
	// cachedRequestNumbers holds the sequence numbers of the idempotency keys that the cache
	// covers.
	cachedRequestNumbers index.Bitmap

	// The following fields replace the state's own indexes at the end of the load. They cannot be
	// installed earlier, because code that uses the search index during the load must find only
	// tasks that are already loaded.
	search      search.Index
	queues      []cachedQueue
	groupCounts map[string]int
}

// cachedQueue holds the cached totals and task ids of one queue.
type cachedQueue struct {
	queue    *queueState
	counters queueIndexTotals
	ids      index.IDSet
}

var errForeignCache = errors.New("it belongs to another snapshot or version")

// loadIndexes reads the index cache, except for the list of task IDs at its end. It must be called
// after the queues are loaded, and before any task or idempotency key is loaded.
func (l *snapshotLoader) loadIndexes() error {
	m := l.m
	d := index.NewDecoder(l.spill.Indexes)
	if d.Text() != indexCacheVersion || d.Uvarint() != m.index || d.Uvarint() != uint64(m.decisionHashChain) {
		return wrapCacheError(cmp.Or(d.Err(), errForeignCache))
	}
	cache := &cachedIndexes{groupCounts: map[string]int{}}
	m.requests.byID = index.DecodeHashTable(d, &cache.cachedRequestNumbers)
	for range d.Items() {
		queue := d.Text()
		cache.groupCounts[queue] = int(d.Uvarint())
		m.requests.groups[queue] = &requestGroup{expirableKeyNumbers: index.DecodeIDList(d)}
	}
	cache.search = search.Decode(d)
	m.tasksByDueTime.Sorted = index.DecodeSorted(d)
	for range d.Items() {
		q := m.queueStates[d.Text()]
		if q == nil {
			return wrapCacheError(cmp.Or(d.Err(), errForeignCache))
		}
		cache.queues = append(cache.queues, q.loadIndexes(d))
	}
	cache.taskIDReader = newCachedIDRangeReader(d)
	l.cache = cache
	return wrapCacheError(d.Err())
}

func wrapCacheError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("read the index cache: %w", err)
}

// loadIndexes reads the data that frozenQueue.writeToIndexCache writes after the queue's name.
func (q *queueState) loadIndexes(d *index.Decoder) cachedQueue {
	cached := cachedQueue{queue: q}
	for _, n := range cached.counters.fields() {
		*n = d.Varint()
	}
	cached.ids = index.DecodeIDSet(d)
	q.retentionLists[ordinaryRecord].removalOrder = index.DecodeSorted(d)
	for range d.Items() {
		class := Class{Kind: d.Text(), Program: d.Text(), Steps: d.Bool(), Blobs: d.Bool()}
		if tasks := index.DecodeSorted(d); tasks.Len() > 0 {
			q.addReadyList(class, tasks)
		}
	}
	return cached
}

// addReadyList installs a sorted list of ready tasks that all need the worker capabilities in
// class. It has the effect of calling addReady for each of them. The queue must not have ready
// tasks of that class yet.
func (q *queueState) addReadyList(class Class, tasks index.Sorted) {
	p := &q.unrestrictedPool
	list := &p.ensureGroup(capabilityGroupKey{Class: class}).concurrentTasks
	list.keylessTasks = tasks
	if list.mergedList != nil {
		list.joinMergedList(list.mergedList)
	}
	p.countTask(tasks.Len())
	q.addStartableCount(p, list, tasks.Len())
}

// finishIndexes installs the task sets and counters that were read from the index cache. They
// replace those that were built during the load, which lack the items that the cache covers. It
// must be called after all other items are indexed.
func (l *snapshotLoader) finishIndexes() error {
	m, cache := l.m, l.cache
	tasks, requests := int64(0), 0
	m.retention.counts[ordinaryRecord] = 0
	m.searchIndex.ReplaceWith(&cache.search)
	for _, cached := range cache.queues {
		q, totals := cached.queue, cached.counters
		q.taskIDs = cached.ids
		q.taskCountByState = totals.counts
		q.scheduledCounts = totals.scheduled
		q.liveBytes = totals.liveBytes
		q.retentionLists[ordinaryRecord].count = totals.retainedCount
		q.retentionLists[ordinaryRecord].size = totals.retainedSize
		m.retention.counts[ordinaryRecord] += totals.retainedCount
		for _, n := range totals.counts {
			tasks += n
		}
	}
	for queue, g := range m.requests.groups { // order-free: each iteration changes only its own group and a sum
		g.keyCount = cache.groupCounts[queue]
		requests += g.keyCount
		m.requests.updateOldestExpirableKey(queue, g)
		m.requests.setWindow(queue, m.requestWindow(queue))
	}
	tasksMatch := cache.taskIDReader.remainingIDs == 0 && tasks == int64(m.tasks.Len())
	requestsMatch := requests == m.requests.Len() && requests == m.requests.byID.Len()
	if !tasksMatch || !requestsMatch {
		return wrapCacheError(cmp.Or(cache.taskIDReader.d.Err(), errForeignCache))
	}
	return wrapCacheError(cache.taskIDReader.d.Err())
}
