package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// trimsPerFinish is how many old records may be removed in the same entry when a task finishes.
// Ticks remove the rest. It is greater than 1, so that a queue at its byte limit shrinks even under
// load. These removals are not charged to the entry's work budget, so the leader can plan an entry
// without knowing how full a queue is.
const trimsPerFinish = 4

// trimOverLimits removes a few of the oldest records that exceed the queue's limits or the
// cluster-wide limit. It runs when a task finishes.
func (m *Machine) trimOverLimits(q *queueState) {
	// While records are still being moved between retention lists, a needed record may be in a list
	// of removable records.
	if m.retention.repositionJobs.Len() > 0 {
		m.retention.indexQueue(q)
		return
	}
	for class := range numRecordClasses {
		for n := 0; n < trimsPerFinish && q.isOverLimit(class); n++ {
			m.trimNext(q, class)
		}
	}
	m.retention.indexQueue(q)
	m.trimCluster(trimsPerFinish)
}

// trimDue removes the queue's records that have expired or exceed its retention limits. It stops
// when the current log entry has used up its work budget.
func (m *Machine) trimDue(q *queueState) {
	// Removing a task ends the protection of the finished tasks that it needed. That can move them
	// to a list that trimLists has already processed. If the queue is being deleted, repeat so that
	// none is missed. Otherwise they are reached when the queue is next due.
	for again := true; again; {
		again = m.trimLists(q) && q.rec.deleting
	}
	m.retention.indexQueue(q)
	if q.rec.deleting && !q.hasTrimmable() {
		m.finishDeletion(q)
	}
}

// trimLists goes through the queue's retention lists once, and removes the records that are due,
// within the entry's budget. It reports whether it removed any.
func (m *Machine) trimLists(q *queueState) (removed bool) {
	for class := range numRecordClasses {
		for m.workBudget > 0 && q.retentionLists[class].removalOrder.Len() > 0 {
			if at := q.nextTrimAt(class); at == 0 || at > m.now {
				break
			}
			m.workBudget--
			m.trimNext(q, class)
			removed = true
		}
	}
	return removed
}

// hasTrimmable reports whether any of the queue's lists has a record that can be removed.
func (q *queueState) hasTrimmable() bool {
	for class := range numRecordClasses {
		if q.retentionLists[class].removalOrder.Len() > 0 {
			return true
		}
	}
	return false
}

// trimNext removes the record that expires first from one of the queue's retention lists. If that
// record is a broadcast, each call removes one of its per-worker tasks, until the broadcast itself
// can be removed.
func (m *Machine) trimNext(q *queueState, class recordClass) {
	reason := q.trimReason(class)
	it, _ := q.retentionLists[class].removalOrder.First()
	if reason == TrimBytes && m.lastExceedsByteLimit(q, class) {
		it = q.retentionLists[class].removalOrder.Last()
	}
	t := m.taskToTrim(q, class, it)
	if last := m.lastTarget(t); last != nil {
		t = last
	}
	if reason == TrimAge && q.retentionKey(class, t).At > m.now {
		reason = TrimCount // the cluster-wide limit
	}
	if (class == deadLetter || class == cancelledDependent) && reason != TrimDeleted && it.At > m.now {
		rec := m.editQueue(q)
		rec.deadEvicted++
		rec.deadEvictedAt = m.now
	}
	m.discardRecord(q, t, reason)
}

// taskToTrim returns the task with the given key in a retention list, with at least the fields that
// its removal needs. For most tasks the store keeps those fields in a small summary, so the record
// does not have to be read.
func (m *Machine) taskToTrim(q *queueState, class recordClass, it index.Key) *Task {
	summary, ok := m.tasks.Summary(it.ID)
	// The fast path below derives the finish time from the expiry time, which is impossible if the
	// expiry time has overflowed.
	if !ok || class != ordinaryRecord || it.At == math.MaxInt64 {
		return m.entryBuffers.readTaskWithoutPayload(m.tasks, it.ID)
	}
	finishedAt := it.At - q.ageLimitUsedForPosition(m.summarizer.OptionsOf(summary), it.ID)
	return m.summarizer.StandIn(it.ID, summary, finishedAt, m.entryBuffers.next())
}

// lastExceedsByteLimit reports whether the last record of a list, which is usually the newest,
// exceeds the byte limit by itself. That record is then removed first, because removing the others
// would not save it.
func (m *Machine) lastExceedsByteLimit(q *queueState, class recordClass) bool {
	_, limit := q.policy().classLimits(class)
	// Blobs count only towards a byte limit that is set explicitly. The default limit needs no
	// check, because no record without its blobs is large enough to reach it.
	if !limit.countsBlobs || !m.atLevel(feature.Weights) {
		return false
	}
	return !limit.allows(m.retainedSizeOf(m.tasks.Head(q.retentionLists[class].removalOrder.Last().ID)))
}

// TrimReason is the reason why retention has removed a record.
type TrimReason uint8

// The values of TrimReason.
const (
	TrimAge     TrimReason = iota // the task's retention period has passed
	TrimCount                     // the queue exceeded retain_count, or the cluster exceeded its limit
	TrimBytes                     // the queue's records exceeded retain_bytes, or the task was evicted to free its blobs
	TrimDeleted                   // a user deleted the task or its queue
)

// trimReason returns the reason for which the next record in one of the queue's retention lists
// would be removed.
func (q *queueState) trimReason(class recordClass) TrimReason {
	k := &q.retentionLists[class]
	count, bytes := q.policy().classLimits(class)
	switch {
	case q.rec.deleting:
		return TrimDeleted
	case class == pinnedRecord, q.rec.retentionPaused:
		return TrimAge
	case uint64(k.count) > count:
		return TrimCount
	case !bytes.allows(k.size):
		return TrimBytes
	default:
		return TrimAge
	}
}

// discardRecord removes the record of a finished task, counts it as trimmed, and emits the
// TaskTrimmed event.
func (m *Machine) discardRecord(q *queueState, t *Task, reason TrimReason) {
	m.retention.removedTaskCount++
	rec := m.editQueue(q)
	rec.removedTaskCount++
	m.addToUnnamedQueueTotals(q, 0, 1)
	if reason != TrimAge && m.atLevel(feature.ClusterRetention) {
		rec.trimmedBy[reason]++
	}
	held := m.entryBuffers.newRemovedTaskRef(m.tasks, t.ID)
	m.removeFinishedTask(q, t)
	if !t.Extras.IsPlain() {
		m.blobs.onTaskRemoved(t, reason)
	}
	if reason == TrimDeleted {
		m.onTaskDeleted(t)
	}
	e := Event{Kind: TaskTrimmed, Task: t, Trim: reason, removedTaskRecord: held}
	m.markForArchive(q, &e)
	m.emit(e)
	if q.finishedCount() == 0 {
		m.updateIdle(q)
	}
}

// isOverLimit reports whether a record must be removed from one of the queue's retention lists
// regardless of its age. That is the case if the list has a removable record, and either the list
// exceeds its limits or the queue is being deleted.
func (q *queueState) isOverLimit(class recordClass) bool {
	return q.retentionLists[class].removalOrder.Len() > 0 && q.trimReason(class) != TrimAge
}

// nextTrimAt returns the time at which the next record must be removed from one of the queue's
// retention lists, or 0 for never. For a queue that is over its limits or is being deleted, it
// returns 1, which is the earliest possible time.
func (q *queueState) nextTrimAt(class recordClass) int64 {
	if q.rec.retentionPaused {
		return 0
	}
	if q.isOverLimit(class) || (q.rec.deleting && class == ordinaryRecord) {
		return 1
	}
	it, _ := q.retentionLists[class].removalOrder.First()
	return it.At
}

// pauseRetention stops the removal of a paused queue's records until the queue is resumed.
func (m *Machine) pauseRetention(q *queueState) {
	if m.atLevel(feature.PausedRetention) {
		m.editQueue(q).retentionPaused = true
		m.retention.indexQueue(q)
	}
}
