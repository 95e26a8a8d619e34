package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// A queue retains the records of its finished tasks in several lists. Each list has its own limits,
// so that only a DEAD task can evict another DEAD task. Below feature level 3, all records are in
// the first list.

// recordClass identifies the retention list that holds the record of a finished task.
type recordClass uint8

const (
	ordinaryRecord recordClass = iota
	deadLetter                 // DEAD tasks
	// cancelledDependent is for tasks that were cancelled because a parent did not succeed. A retry of
	// the parent brings them back, so the settings for dead letters apply to them too.
	cancelledDependent
	// keptForRetry is for finished tasks that are not dead letters themselves, but that a Dead or
	// Cancelled task needs if it is retried. The retention settings for dead letters apply to them,
	// too.
	keptForRetry
	// pinnedRecord is for the records that an unfinished task needs. It is also for Dead tasks that
	// block the later tasks of their concurrency key in an ordered queue, or that still hold their
	// unique key, and for tasks whose callbacks wait for room. Retention never removes such a record.
	pinnedRecord
	numRecordClasses
)

// retentionList holds one category of a queue's finished tasks, such as its dead letters.
type retentionList struct {
	removalOrder   index.Sorted // the records that retention may remove, in the order of removal
	count          int64
	size           retainedSize
	expiryHeapSlot heapSlot // the queue's position in the heap retentionState.queuesByNextRemoval
	lengthHeapSlot heapSlot // the queue's position in the heap retentionState.longestQueues
}

// recordClassOf returns which retention list a task's record belongs in. The per-worker tasks of a
// broadcast are removed with the broadcast, so they belong in the same list as the broadcast.
func (m *Machine) recordClassOf(t *Task) recordClass {
	if !m.atLevel(feature.DeadRetention) {
		return ordinaryRecord
	}
	if x := t.Target(); x != nil {
		t, _ = m.tasks.Get(x.Broadcast)
	}
	if !t.State.Terminal() {
		return ordinaryRecord
	}
	switch pin := m.retention.strongestProtection(t); {
	case pin == pinWhileUnfinished, m.blocksKey(t), IsDeadKeyHolder(t), owesFollowUps(t):
		return pinnedRecord
	case t.State == Dead:
		return deadLetter
	case WasCancelledWithParent(t):
		return cancelledDependent
	case pin == pinForRetry:
		return keptForRetry
	}
	return ordinaryRecord
}

// retentionKey returns a record's key in its retention list. The key's At is the time at which the
// record expires.
func (q *queueState) retentionKey(class recordClass, t *Task) index.Key {
	retain := q.ageLimitUsedForPosition(t.Options, t.ID)
	switch {
	case class == ordinaryRecord:
	case class == pinnedRecord:
		return index.Key{ID: t.ID}
	case q.m.retention.awaitsRetry(class, t):
		retain = unlimitedAge
	case class != keptForRetry:
		return index.Key{At: q.deadLimitsUsedForPosition(t).expiry(t), ID: t.ID}
	// The remaining case is a cancelled task that is kept for a retry. It needs a finite age limit,
	// because a cancelled task and its batch keep each other from being removed, and would
	// otherwise both stay forever.
	default:
		retain = max(retain, q.deadLimitsUsedForPosition(t).maxAge)
	}
	return index.Key{At: base.AddTime(t.FinishedAt, retain), ID: t.ID}
}

// unlimitedAge is the age limit of records and batches that a retry needs. It is so long that in
// effect only the limits on count and size remove them, oldest first.
const unlimitedAge = 100 * 365 * 24 * Hour

// KeptUntil returns the latest time at which retention removes the record of a finished task. It
// returns 0 for an unfinished task, for a record that another task needs, for the target of a
// broadcast, and while retention is paused.
func (m *Machine) KeptUntil(t *Task) int64 {
	if !t.State.Terminal() || t.Target() != nil {
		return 0
	}
	q, class := m.queueStates[t.Queue], m.recordClassOf(t)
	if q.rec.retentionPaused || m.retention.awaitsRetry(class, t) {
		return 0
	}
	return q.retentionKey(class, t).At
}

// indexRetained updates the retention lists when a task changes from old to t. At least one of the
// two must be finished.
func (m *Machine) indexRetained(q *queueState, old, t *Task) {
	oldClass, newClass := m.recordClassOf(old), m.recordClassOf(t)
	m.removeRetained(q, oldClass, old)
	m.addRetained(q, newClass, t)
	if oldClass != newClass && t.Broadcast() != nil {
		m.moveTargets(q, t, oldClass, newClass)
	}
}

// moveRecord moves the record of a finished task to another list.
func (m *Machine) moveRecord(t *Task, from, to recordClass) {
	if from != to {
		q := m.queueStates[t.Queue]
		m.removeRetained(q, from, t)
		m.reinsertInRetentionList(q, t, from, to)
	}
}

// reinsertInRetentionList puts a record back after the caller has removed it from a retention list. from is
// the old list and to is the new one, which may be the same. If t is a broadcast, its per-worker
// tasks move with it.
func (m *Machine) reinsertInRetentionList(q *queueState, t *Task, from, to recordClass) {
	m.addRetained(q, to, t)
	if from != to && t.Broadcast() != nil {
		m.moveTargets(q, t, from, to)
	}
	m.retention.indexQueue(q)
}

// moveTargets moves the finished targets of a broadcast to another list.
func (m *Machine) moveTargets(q *queueState, broadcast *Task, from, to recordClass) {
	for target := range m.Targets(broadcast.ID, 0) {
		m.removeRetained(q, from, target)
		m.addRetained(q, to, target)
	}
}

// addRetained adds a task to the retention list of a class. It does nothing if the task is
// unfinished.
func (m *Machine) addRetained(q *queueState, class recordClass, t *Task) {
	if !t.State.Terminal() {
		return
	}
	k := &q.retentionLists[class]
	m.retention.counts[class]++
	k.count++
	k.size = k.size.plus(m.retainedSizeOf(t))
	if isTrimmable(t) {
		k.removalOrder.Add(q.retentionKey(class, t))
		m.blobs.addEvictable(t, class)
	}
	q.updateNeededChildResultCount(class, t, 1)
}

// removeRetained is the inverse of addRetained.
func (m *Machine) removeRetained(q *queueState, class recordClass, t *Task) {
	if !t.State.Terminal() {
		return
	}
	k := &q.retentionLists[class]
	m.retention.counts[class]--
	k.count--
	k.size = k.size.minus(m.retainedSizeOf(t))
	if isTrimmable(t) {
		k.removalOrder.Remove(q.retentionKey(class, t))
		m.blobs.removeEvictable(t, class)
	}
	q.updateNeededChildResultCount(class, t, -1)
}

// reorderDeadLetters rebuilds the order of a queue's lists of dead letters from the current limits.
// It does not need to know the old keys.
func (m *Machine) reorderDeadLetters(q *queueState) {
	for class := deadLetter; class < pinnedRecord; class++ {
		var order index.Sorted
		for it := range q.retentionLists[class].removalOrder.From(index.Key{}) {
			t, _ := m.tasks.Get(it.ID)
			order.Add(q.retentionKey(class, t))
		}
		q.retentionLists[class].removalOrder = order
	}
}

// separateDeadLetters moves the dead letters into their own lists at the upgrade to level 3. They
// keep the retention period with which they were submitted.
func (m *Machine) separateDeadLetters() {
	for _, state := range [...]State{Dead, Cancelled} {
		for id := range m.searchIndex.InState(state).From(0) {
			if t, _ := m.tasks.Get(id); t.Target() == nil {
				m.moveRecord(t, ordinaryRecord, m.recordClassOf(t))
			}
		}
	}
}

// raiseDeadLimits updates the retention lists of dead letters after an upgrade from oldLevel. From
// feature level 4 on, a queue's limits for other finished tasks can raise its limits for dead
// letters, but no longer lower them (see deadLimitsFromSettings).
func (m *Machine) raiseDeadLimits(oldLevel uint16) {
	m.queues.Scan(func(name string, rec *queueRecord) bool {
		q := m.queueStates[name]
		if deadLimitsFromSettings(rec.settings, oldLevel).maxAge != q.deadLimits().maxAge {
			m.reorderDeadLetters(q)
		}
		m.retention.indexQueue(q)
		return true
	})
}

// retainedBytes returns the total size of the queue's records of finished tasks, including their
// blobs.
func (q *queueState) retainedBytes() (n int64) {
	for i := range q.retentionLists {
		n += q.retentionLists[i].size.recordBytes + q.retentionLists[i].size.blobBytes
	}
	return n
}

// isTrimmable reports whether t is a finished task that retention may select for removal. The
// per-worker tasks of a broadcast are never selected, because they are removed with the broadcast.
// A broadcast can be selected only once all of those tasks have finished, and no task before it has
// submitted its callbacks.
func isTrimmable(t *Task) bool {
	if b := t.Broadcast(); b != nil && (b.Open() > 0 || b.HasWork()) {
		return false
	}
	return t.State.Terminal() && t.Target() == nil && !owesFollowUps(t)
}
