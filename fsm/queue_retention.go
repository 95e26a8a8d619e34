package fsm

import (
	"math"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// trimsPerFinish is how many old records the end of a task may remove in the same entry; ticks
// remove the rest. It is above 1 so that a queue at its limit in bytes shrinks even under load.
// These removals do not count as transitions: the leader that plans an entry need not know how
// full a queue is.
const trimsPerFinish = 4

// trimOverLimits removes records above the limits of the queue and of all queues, oldest first.
func (m *Machine) trimOverLimits(q *queueState) {
	if m.retention.relistings.Len() > 0 { // a record that is needed may still be in a list of those that are not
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

// trimDue removes the queue's records that exceed its limits or are past their time, within the
// entry's budget.
func (m *Machine) trimDue(q *queueState) {
	// Removing a task unpins its inputs, which moves them to a list that the pass may have left already.
	// A deletion must not miss them. Ordinary retention gets to them when the queue is due again.
	for again := true; again; {
		again = m.trimLists(q) && q.rec.deleting
	}
	m.retention.indexQueue(q)
	if q.rec.deleting && !q.hasTrimmable() {
		m.finishDeletion(q)
	}
}

// trimLists is one pass of trimDue over the queue's lists. It reports whether it removed a record.
func (m *Machine) trimLists(q *queueState) (removed bool) {
	for class := range numRecordClasses {
		for m.budget > 0 && q.retained[class].order.Len() > 0 {
			if at := q.nextTrimAt(class); at == 0 || at > m.now {
				break
			}
			m.budget--
			m.trimNext(q, class)
			removed = true
		}
	}
	return removed
}

// hasTrimmable reports whether any of the queue's lists has a record that can be removed.
func (q *queueState) hasTrimmable() bool {
	for class := range numRecordClasses {
		if q.retained[class].order.Len() > 0 {
			return true
		}
	}
	return false
}

// trimNext removes the record of a class whose time comes first; for a broadcast, first its targets
// one by one, then the broadcast.
func (m *Machine) trimNext(q *queueState, class recordClass) {
	reason := q.trimReason(class)
	it, _ := q.retained[class].order.First()
	if reason == TrimBytes && m.lastExceedsByteLimit(q, class) {
		it = q.retained[class].order.Last()
	}
	t := m.taskToTrim(q, class, it)
	if last := m.lastTarget(t); last != nil {
		t = last
	}
	if reason == TrimAge && q.retentionKey(class, t).At > m.now {
		reason = TrimCount // over all queues
	}
	if (class == deadLetter || class == deadDependent) && reason != TrimDeleted && it.At > m.now {
		rec := m.editQueue(q)
		rec.deadEvicted++
		rec.deadEvictedAt = m.now
	}
	m.discardRecord(q, t, reason)
}

// taskToTrim returns what removal needs of the task at a place in a list. Most tasks have a summary, and are not read.
func (m *Machine) taskToTrim(q *queueState, class recordClass, it index.Key) *Task {
	summary, ok := m.tasks.Summary(it.ID)
	if !ok || class != ordinaryRecord || it.At == math.MaxInt64 { // an expiry that has overflowed does not give the end time
		return m.entryBuffers.read(m.tasks, it.ID)
	}
	finishedAt := it.At - q.listedOrdinaryAge(m.summarizer.OptionsOf(summary), it.ID)
	return m.summarizer.StandIn(it.ID, summary, finishedAt, m.entryBuffers.next())
}

// lastExceedsByteLimit reports whether the last record of a list, which is usually the newest, exceeds a limit in bytes by itself.
// It then goes first, because removing the others would not save it.
func (m *Machine) lastExceedsByteLimit(q *queueState, class recordClass) bool {
	_, limit := q.policy().classLimits(class)
	if !limit.countsBlobs || !m.atLevel(feature.Weights) { // no record reaches the default
		return false
	}
	return !limit.allows(m.retainedSizeOf(m.tasks.Head(q.retained[class].order.Last().ID)))
}

// TrimReason is why retention removed a record.
type TrimReason uint8

// The reasons.
const (
	TrimAge     TrimReason = iota // its task's retain has passed
	TrimCount                     // its queue had more than retain_count, or all queues had more than they may
	TrimBytes                     // they took more than retain_bytes
	TrimDeleted                   // somebody deleted it
)

// trimReason is why the queue's next record of a class is removed.
func (q *queueState) trimReason(class recordClass) TrimReason {
	k := &q.retained[class]
	count, bytes := q.policy().classLimits(class)
	switch {
	case q.rec.deleting:
		return TrimDeleted
	case class == neededRecord, q.rec.retentionPaused:
		return TrimAge
	case uint64(k.count) > count:
		return TrimCount
	case !bytes.allows(k.size):
		return TrimBytes
	default:
		return TrimAge
	}
}

// discardRecord drops the record of an ended task, and counts it as trimmed.
func (m *Machine) discardRecord(q *queueState, t *Task, reason TrimReason) {
	m.retention.trimmed++
	rec := m.editQueue(q)
	rec.trimmed++
	m.countUnnamed(q, 0, 1)
	if reason != TrimAge && m.atLevel(feature.ClusterRetention) {
		rec.trimmedBy[reason]++
	}
	held := m.entryBuffers.hold(m.tasks, t.ID)
	m.drop(q, t)
	if !t.Extras.IsPlain() {
		m.blobs.onTaskRemoved(t, reason)
	}
	if reason == TrimDeleted {
		m.onTaskDeleted(t)
	}
	e := Event{Kind: TaskTrimmed, Task: t, Trim: reason, held: held}
	m.markForArchive(q, &e)
	m.emit(e)
	if q.finishedCount() == 0 {
		m.updateIdle(q)
	}
}

// isOverLimit reports whether the queue keeps more records of a class than its limits.
func (q *queueState) isOverLimit(class recordClass) bool {
	return q.retained[class].order.Len() > 0 && q.trimReason(class) != TrimAge
}

// nextTrimAt is when the queue next has a record of a class to remove; 0: never. For a queue above its
// limits, or one that is deleted, it is 1, the earliest time there is.
func (q *queueState) nextTrimAt(class recordClass) int64 {
	if q.rec.retentionPaused {
		return 0
	}
	if q.isOverLimit(class) || q.rec.deleting && class == ordinaryRecord {
		return 1
	}
	it, _ := q.retained[class].order.First()
	return it.At
}

// pauseRetention keeps all records of a paused queue until the queue is resumed.
func (m *Machine) pauseRetention(q *queueState) {
	if m.atLevel(feature.PausedRetention) {
		m.editQueue(q).retentionPaused = true
		m.retention.indexQueue(q)
	}
}
