package fsm

import (
	"io"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/search"
)

// indexCacheVersion identifies the format of the index cache. The cache is an optional companion of
// a local snapshot. It stores in-memory indexes, so that a restart need not decode every task and
// idempotency key to rebuild them.
//
// The cache covers only tasks and keys that are stored in encoded blocks. It covers all such keys.
// It covers such a task if the task is in no index that the cache omits (see taskFormat.IsSimple),
// and is in one of these lists:
//   - the ready tasks without a concurrency key, in queues that do not use fair sharing
//   - the due times of Scheduled tasks
//   - the retention lists of ordinary finished tasks (ordinaryRecord)
//
// The loader reads all other tasks and keys as usual, and adds them to the cached lists. The cache
// also stores the search index and the counters for all tasks. They replace the ones that the
// loader has built.
//
// The cache is not a stable format, so any version may reject it. Change indexCacheVersion whenever
// the layout of the cache or of one of its containers changes, or the meaning of a cached index.
const indexCacheVersion = "taskraft indexes 8"

// minCachedItemsPerQueue is the minimum average number of tasks and idempotency keys per queue for
// which an index cache is written. With fewer, the cache is not worth its cost: the indexes of
// every queue have to be copied while the write lock is held.
const minCachedItemsPerQueue = 100

// frozenIndexes holds copy-on-write copies of the indexes at the time of a snapshot.
type frozenIndexes struct {
	search         *search.Index
	tasksByDueTime index.Sorted
	queues         []frozenQueue
	groups         []frozenRequestGroup

	requestsByID *index.HashTable // not a copy, but the live index, which keeps changing
}

// frozenQueue holds copy-on-write copies of one queue's indexes and counters at the time of a
// snapshot.
type frozenQueue struct {
	name              string
	counters          queueIndexTotals
	taskIDs           index.IDSet
	retainedTasks     index.Sorted
	readyTasksByClass []frozenClass
}

// queueIndexTotals holds the counters of a queue that the index cache stores. The loader cannot
// compute them, because it does not read the tasks that the cache covers.
type queueIndexTotals struct {
	counts        [Cancelled + 1]int64
	scheduled     ScheduledCounts
	liveBytes     int64
	retainedCount int64
	retainedSize  retainedSize
}

type frozenClass struct {
	requiredCapabilities Class
	readyTasks           index.Sorted
}

type frozenRequestGroup struct {
	queue            string
	count            int
	expirableNumbers index.IDList
}

// SnapshotWithIndexes is like Snapshot, but also takes copy-on-write copies of the indexes, from
// which Snapshot.WriteIndexes can write an index cache. It omits them if the state is too small to
// benefit from a cache. Snapshot.HasIndexes reports which case applies.
func (m *Machine) SnapshotWithIndexes() *Snapshot {
	s := m.Snapshot()
	if m.tasks.Len()+m.requests.Len() >= minCachedItemsPerQueue*m.queues.Len() {
		s.indexes = m.freezeIndexes()
	}
	return s
}

func (m *Machine) freezeIndexes() *frozenIndexes {
	if !m.atLevel(feature.KeyWindows) && !base.Mutated("C3") {
		// Idempotency keys that have reached their expiry time may be waiting in the general index
		// of deadlines (m.namedDeadlines) for a tick to drop them. Move them back to the expiry lists of
		// their queues, because the cache stores only those lists.
		m.moveRequestsFromNamedDeadlines()
	}
	x := &frozenIndexes{search: m.searchIndex.Freeze(), tasksByDueTime: m.tasksByDueTime.Freeze(), requestsByID: &m.requests.byID}
	for _, q := range m.queueStates { // order-free: the loader finds each queue by its name
		x.queues = append(x.queues, q.freezeIndexes())
	}
	for queue, g := range m.requests.groups { // order-free: the loader finds each group by its queue's name
		x.groups = append(x.groups, frozenRequestGroup{queue, g.keyCount, g.expirableKeyNumbers.Freeze()})
	}
	return x
}

func (q *queueState) freezeIndexes() frozenQueue {
	retained := &q.retentionLists[ordinaryRecord]
	frozen := frozenQueue{
		name:          q.rec.name,
		counters:      queueIndexTotals{q.taskCountByState, q.scheduledCounts, q.liveBytes, retained.count, retained.size},
		taskIDs:       q.taskIDs.Freeze(),
		retainedTasks: retained.removalOrder.Freeze(),
	}
	for _, c := range q.unrestrictedPool.groups {
		if !c.key.isChildTask {
			frozen.readyTasksByClass = append(frozen.readyTasksByClass, frozenClass{c.key.Class, c.concurrentTasks.keylessTasks.Freeze()})
		}
	}
	return frozen
}

// HasIndexes reports whether WriteIndexes can be called.
func (s *Snapshot) HasIndexes() bool { return s.indexes != nil }

// WriteIndexes writes the index cache for the local snapshot of s, which a restore reads from
// Spill.Indexes. view must call its argument while holding the state's read lock. It is called many
// times, each time briefly.
func (s *Snapshot) WriteIndexes(w io.Writer, view func(read func())) error {
	e := index.NewEncoder(w)
	e.Text(indexCacheVersion)
	e.Uvarint(s.meta.Index)
	e.Uvarint(s.meta.HashChain)
	s.writeRequestIndexes(e, view)
	s.writeTaskIndexes(e)
	return e.Flush()
}

func (s *Snapshot) writeRequestIndexes(e *index.Encoder, view func(read func())) {
	// The cache refers to idempotency keys by their sequence numbers, and includes only the keys
	// that are stored in encoded blocks. The loader gives all other keys new numbers, so cached
	// numbers for them would be wrong.
	var packed index.Bitmap
	for number := range s.requests.SimpleItems {
		packed.Add(number)
	}
	s.indexes.requestsByID.Encode(e, &packed, view)
	e.Len(len(s.indexes.groups))
	for _, g := range s.indexes.groups {
		e.Text(g.queue)
		e.Len(g.count)
		g.expirableNumbers.Encode(e, &packed)
	}
}

func (s *Snapshot) writeTaskIndexes(e *index.Encoder) {
	x := s.indexes
	var cacheableIDs, writtenIDs index.Bitmap
	for id := range s.tasks.SimpleItems {
		cacheableIDs.Add(id)
	}
	x.search.Encode(e)
	x.tasksByDueTime.Encode(e, nil, nil)
	e.Len(len(x.queues))
	for i := range x.queues {
		x.queues[i].writeToIndexCache(e, &cacheableIDs, &writtenIDs)
	}
	for id := range x.search.InState(Scheduled).From(0) {
		writtenIDs.Add(id)
	}
	ranges := cachedIDRangeWriter{e: e, numberByOptions: map[any]int{nil: 0}}
	for id, options := range s.tasks.SimpleItems {
		if writtenIDs.Has(id) {
			ranges.add(id, options)
		}
	}
	ranges.finish()
}

// writeToIndexCache writes the queue's counters and task lists. From the lists of retained and
// ready tasks, it writes only the IDs that are in cacheableIDs. It adds the IDs that it has written
// to writtenIDs.
func (q *frozenQueue) writeToIndexCache(e *index.Encoder, cacheableIDs, writtenIDs *index.Bitmap) {
	e.Text(q.name)
	for _, n := range q.counters.fields() {
		e.Varint(*n)
	}
	q.taskIDs.Encode(e)
	q.retainedTasks.Encode(e, cacheableIDs, writtenIDs)
	e.Len(len(q.readyTasksByClass))
	for _, c := range q.readyTasksByClass {
		e.Text(c.requiredCapabilities.Kind)
		e.Text(c.requiredCapabilities.Program)
		e.Bool(c.requiredCapabilities.Steps)
		e.Bool(c.requiredCapabilities.Blobs)
		c.readyTasks.Encode(e, cacheableIDs, writtenIDs)
	}
}

// fields returns the totals in the order in which they are stored.
func (t *queueIndexTotals) fields() []*int64 {
	fields := []*int64{&t.liveBytes, &t.retainedCount, &t.retainedSize.recordBytes, &t.retainedSize.blobBytes}
	for state := range t.counts {
		fields = append(fields, &t.counts[state])
	}
	for reason := range t.scheduled {
		fields = append(fields, &t.scheduled[reason])
	}
	return fields
}
