package model

import (
	"cmp"
	"slices"
)

// Each queue limits the number of its finished tasks' records. From feature level 2 on, there is
// also a cluster-wide limit. From feature level 3 on, both limits count dead letters separately
// from other records.

// maxTrimsPerFinish limits how many records are removed for one limit when a task finishes. Ticks
// remove the rest.
const maxTrimsPerFinish = 4

// The kinds of records, in the order in which they are removed. Each kind is counted separately.
const (
	otherRecord = iota
	deadRecord
	// cancelledDependentRecord is a task that was cancelled because its parent did not succeed. It
	// is retained like a dead task.
	cancelledDependentRecord
	// keptForRetryRecord is any other task whose record the retry of another task would need. It is
	// retained like a dead task.
	keptForRetryRecord
	// inUseRecord is a task whose record unfinished work needs. Retention never removes it.
	inUseRecord
)

// recordKind returns the category in which retention counts a task's record, such as deadRecord. A
// broadcast's per-worker tasks are in the category of the broadcast.
func (m *Machine) recordKind(t *Task) int {
	if t.Of != 0 {
		t = m.tasks[t.Of]
	}
	switch needLevel := max(m.recordNeeds[t.ID], m.batchNeeds[t.Batch]); {
	case m.level < 3 || !t.Terminal():
	case needLevel == neededNow, m.blocksKey(t), t.isUnresolved(), t.owesCallbacks():
		return inUseRecord
	case t.State == Dead:
		return deadRecord
	case t.State == Cancelled && t.Reason == "parent" && t.Error != "" && t.Attempts == 0 && len(t.parents) > 0:
		return cancelledDependentRecord
	case needLevel == neededForRetry:
		return keptForRetryRecord
	}
	return otherRecord
}

// retainedUntil returns the time at which a finished task's record expires.
func (m *Machine) retainedUntil(t *Task) int64 {
	kind := m.recordKind(t)
	// The record does not expire while a retry may need it.
	if (kind == keptForRetryRecord && t.State == Succeeded) || (t.isChild && m.recordNeeds[t.ID] == neededForRetry) {
		return t.Finished + 36500*24*hour
	}
	settings := m.queues[t.Queue].settings
	asOther := t.Retain
	if m.level >= 7 && t.usesQueueRetention { // the queue's current period applies if it is longer
		asOther = max(asOther, pickOption(nil, settings.Retain, 24*hour))
	}
	if kind == otherRecord || (kind != keptForRetryRecord && !t.usesQueueRetention && m.level < 8) {
		return t.Finished + asOther
	}
	asDead := pickOption(settings.RetainDead, settings.Retain, 14*24*hour)
	if m.level >= 4 && settings.RetainDead == nil {
		asDead = max(asDead, 14*24*hour)
	}
	if kind == keptForRetryRecord || !t.usesQueueRetention {
		return t.Finished + max(asDead, asOther)
	}
	return t.Finished + asDead
}

func (m *Machine) byRetention(a, b *Task) int {
	return cmp.Or(cmp.Compare(m.retainedUntil(a), m.retainedUntil(b)), byID(a, b))
}

// maxQueueRecords returns how many records of a kind a queue retains.
func (m *Machine) maxQueueRecords(q *queue, kind int) int {
	if kind != otherRecord && m.level >= 4 {
		return int(pickOption(nil, q.settings.RetainDeadCount, max(100_000, q.settings.GetRetainCount())))
	}
	if kind != otherRecord {
		return int(pickOption(nil, q.settings.RetainDeadCount, 100_000))
	}
	return int(pickOption(nil, q.settings.RetainCount, 100_000))
}

// trimQueue removes records above the queue's limits, at most maxTrims of each kind.
func (m *Machine) trimQueue(q *queue, maxTrims int) {
	for kind := range inUseRecord {
		m.trimRecordsOfKind(q, kind, maxTrims)
	}
}

// trimRecordsOfKind removes records of one kind above the queue's limit, earliest expiry first. For a
// broadcast, it removes the targets, newest first, and then the broadcast itself.
func (m *Machine) trimRecordsOfKind(q *queue, kind int, maxTrims int) {
	for ; maxTrims > 0 && len(m.tasks) > m.maxQueueRecords(q, kind); maxTrims-- {
		next, over := m.nextRecord(q, kind)
		if !over || !m.evict(next, maxTrims) {
			return
		}
	}
}

// nextRecord returns the record that a queue removes next from one retention category (see
// recordKind), or nil if none is removable. over reports whether the queue exceeds its limit for
// that category.
func (m *Machine) nextRecord(q *queue, kind int) (next *Task, over bool) {
	m.computeRecordNeeds()
	kept := 0
	for _, t := range m.all {
		if t.Queue == q.name && t.Terminal() && m.recordKind(t) == kind {
			kept++
			if m.isTrimmable(t) && (next == nil || m.byRetention(t, next) < 0) {
				next = t
			}
		}
	}
	return next, next != nil && kept > m.maxQueueRecords(q, kind)
}

// nextQueueToTrim returns the queue whose records a tick removes first, or nil. That is a queue
// above its limit, or else the queue with the record that expired first.
func (m *Machine) nextQueueToTrim() (first *queue) {
	type list struct {
		q    *queue
		kind int
	}
	m.computeRecordNeeds()
	kept, due := make(map[list]int), make(map[list]int64)
	for _, t := range m.all {
		if !t.Terminal() || m.recordKind(t) == inUseRecord {
			continue
		}
		l := list{m.queues[t.Queue], m.recordKind(t)}
		kept[l]++
		if m.isTrimmable(t) {
			due[l] = earliest(due[l], m.retainedUntil(t))
		}
	}
	firstAt := int64(0)
	for l, at := range due {
		if kept[l] > m.maxQueueRecords(l.q, l.kind) {
			at = 1
		}
		if at <= m.now && (first == nil || cmp.Or(cmp.Compare(at, firstAt), cmp.Compare(l.q.name, first.name)) < 0) {
			first, firstAt = l.q, at
		}
	}
	return first
}

// trimDue removes excess and expired records, queue by queue.
func (m *Machine) trimDue() {
	for q := m.nextQueueToTrim(); q != nil; q = m.nextQueueToTrim() {
		for kind := range inUseRecord {
			for next, over := m.nextRecord(q, kind); over || (next != nil && m.retainedUntil(next) <= m.now); next, over = m.nextRecord(q, kind) {
				if !m.evict(next, maxTrimsPerFinish+1) {
					return
				}
			}
		}
	}
}

// evict removes a task's record. For a broadcast that still has per-worker tasks, it removes the
// newest of those instead.
//
// It returns false, and removes nothing, if the log entry has already changed as many tasks as it
// may. That limit is ignored if maxTrims is at most maxTrimsPerFinish.
func (m *Machine) evict(t *Task, maxTrims int) bool {
	if t.broadcast != nil {
		if targets := m.listTargets(t.ID); len(targets) > 0 {
			t = targets[len(targets)-1]
		}
	}
	if maxTrims > maxTrimsPerFinish && !m.mayContinueIf(t.ID, Change.removed) {
		return false
	}
	m.trimRecord(t)
	return true
}

// maxClusterRecords returns the cluster-wide limit on records. Its default is at least as high as
// the limit of any queue.
func (m *Machine) maxClusterRecords() int {
	if m.clusterRecordLimit > 0 {
		return m.clusterRecordLimit
	}
	limit := 1_000_000
	for _, q := range m.queues {
		limit = max(limit, m.maxQueueRecords(q, otherRecord), m.maxQueueRecords(q, deadRecord))
	}
	return limit
}

// trimCluster removes up to maxTrims records above the cluster-wide limit. It removes ordinary
// records before dead letters. Removing a dead letter can turn the records that it needed into
// ordinary ones. If rescan is set, those are removed before the next dead letter.
func (m *Machine) trimCluster(maxTrims int, rescan bool) {
	limit := m.maxClusterRecords()
	for kind := 0; kind < inUseRecord; kind++ {
		for ; m.level >= 2 && len(m.tasks) > limit && maxTrims > 0; maxTrims-- {
			m.computeRecordNeeds()
			records, kept := 0, make(map[string]int)
			for _, t := range m.all {
				if t.Terminal() && m.recordKind(t) == kind {
					records++
					kept[t.Queue]++
				}
			}
			if records <= limit {
				break
			}
			if next := m.nextClusterEviction(kind, kept); next == nil || !m.evict(next, maxTrims) {
				break
			}
			if rescan {
				kind = otherRecord
			}
		}
	}
}

// nextClusterEviction returns the record to remove next from one retention category because of the
// cluster-wide limit. kept holds each queue's number of such records.
//
// It prefers a queue that is above its own limit, and then the record that expires first. From
// feature level 7 on, if no queue is above its limit and no record has expired, it takes a record
// from the queue with the most removable records.
func (m *Machine) nextClusterEviction(kind int, kept map[string]int) (first *Task) {
	at := func(t *Task) int64 {
		if kept[t.Queue] > m.maxQueueRecords(m.queues[t.Queue], kind) {
			return 0
		}
		return m.retainedUntil(t)
	}
	for _, t := range m.all {
		if m.isTrimmable(t) && m.recordKind(t) == kind &&
			(first == nil || cmp.Or(cmp.Compare(at(t), at(first)), cmp.Compare(t.Queue, first.Queue), m.byRetention(t, first)) < 0) {
			first = t
		}
	}
	if m.level < 7 || first == nil || at(first) <= m.now {
		return first
	}
	return m.firstOfLongestQueue(kind)
}

// firstOfLongestQueue finds the queue with the most removable records in one retention category
// (see recordKind), and returns the one of those records that expires first.
func (m *Machine) firstOfLongestQueue(kind int) *Task {
	var removable []*Task
	lengths := make(map[string]int)
	for _, t := range m.all {
		if m.isTrimmable(t) && m.recordKind(t) == kind {
			removable = append(removable, t)
			lengths[t.Queue]++
		}
	}
	return slices.MinFunc(removable, func(a, b *Task) int {
		return cmp.Or(cmp.Compare(lengths[b.Queue], lengths[a.Queue]), cmp.Compare(a.Queue, b.Queue), m.byRetention(a, b))
	})
}
