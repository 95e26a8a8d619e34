package model

import (
	"cmp"
	"slices"
)

// A queue limits the records of its finished tasks, and from feature level 2 on there is a limit
// over all queues. From level 3 on dead letters are counted apart from the other records, for both.

// maxTrimsPerFinish is how many records the end of one task removes at most; more is
// left to ticks.
const maxTrimsPerFinish = 4

// The kinds of records, which are counted apart, in the order in which they are removed.
const (
	otherRecord = iota
	deadRecord
	dependentRecord // cancelled because of a parent; the settings for dead tasks hold for it
	retryRecord     // another record that a retry would need; the same settings hold
	usedRecord      // something unfinished needs it; nothing removes it
)

// recordKind returns the kind of a record. A target has that of its broadcast.
func (m *Machine) recordKind(t *Task) int {
	if t.Of != 0 {
		t = m.tasks[t.Of]
	}
	switch needLevel := max(m.recordNeeds[t.ID], m.batchNeeds[t.Batch]); {
	case m.level < 3 || !t.Terminal():
	case needLevel == neededNow, m.blocksKey(t):
		return usedRecord
	case t.State == Dead:
		return deadRecord
	case t.State == Cancelled && t.Reason == "parent" && t.Error != "" && t.Attempts == 0 && len(t.parents) > 0:
		return dependentRecord
	case needLevel == neededForRetry:
		return retryRecord
	}
	return otherRecord
}

// retainedUntil is when a finished task's record is removed.
func (m *Machine) retainedUntil(t *Task) int64 {
	kind := m.recordKind(t)
	if kind == retryRecord && t.State == Succeeded || t.isChild && m.recordNeeds[t.ID] == neededForRetry { // as long as it is needed
		return t.Finished + 36500*24*hour
	}
	settings := m.queues[t.Queue].settings
	asOther := t.Retain
	if m.level >= 7 && t.usesQueueRetention { // a queue's later period counts if it is longer
		asOther = max(asOther, pickOption(nil, settings.Retain, 24*hour))
	}
	if kind == otherRecord || (kind != retryRecord && !t.usesQueueRetention) {
		return t.Finished + asOther
	}
	asDead := pickOption(settings.RetainDead, settings.Retain, 14*24*hour)
	if m.level >= 4 && settings.RetainDead == nil {
		asDead = max(asDead, 14*24*hour)
	}
	if kind == retryRecord {
		return t.Finished + max(asDead, asOther)
	}
	return t.Finished + asDead
}

func (m *Machine) byRetention(a, b *Task) int {
	return cmp.Or(cmp.Compare(m.retainedUntil(a), m.retainedUntil(b)), byID(a, b))
}

// maxQueueRecords is how many records of a kind a queue keeps.
func (m *Machine) maxQueueRecords(q *queue, kind int) int {
	if kind != otherRecord && m.level >= 4 {
		return int(pickOption(nil, q.settings.RetainDeadCount, max(100_000, q.settings.GetRetainCount())))
	}
	if kind != otherRecord {
		return int(pickOption(nil, q.settings.RetainDeadCount, 100_000))
	}
	return int(pickOption(nil, q.settings.RetainCount, 100_000))
}

// trimQueue removes records above the queue's limits.
func (m *Machine) trimQueue(q *queue, maxTrims int) {
	for kind := range usedRecord {
		m.trimKind(q, kind, maxTrims)
	}
}

// trimKind removes records of a kind above the queue's limit: those whose time comes
// first before the others; of a broadcast its targets, the newest first, and then it.
func (m *Machine) trimKind(q *queue, kind int, maxTrims int) {
	for ; maxTrims > 0 && len(m.tasks) > m.maxQueueRecords(q, kind); maxTrims-- {
		next, over := m.nextRecord(q, kind)
		if !over || !m.evict(next, maxTrims) {
			return
		}
	}
}

// nextRecord returns the record of a kind that a queue loses next, nil if it has none that can go, and
// whether it has too many.
func (m *Machine) nextRecord(q *queue, kind int) (next *Task, over bool) {
	m.computeRecordNeeds()
	kept := 0
	for _, t := range m.all {
		if t.Queue == q.name && t.Terminal() && m.recordKind(t) == kind {
			if kept++; m.isTrimmable(t) && (next == nil || m.byRetention(t, next) < 0) {
				next = t
			}
		}
	}
	return next, next != nil && kept > m.maxQueueRecords(q, kind)
}

// nextQueueToTrim returns the queue whose records a tick removes first: one that has too many, else the one
// with the record whose time has passed first; nil: none.
func (m *Machine) nextQueueToTrim() (first *queue) {
	type list struct {
		q    *queue
		kind int
	}
	m.computeRecordNeeds()
	kept, due := make(map[list]int), make(map[list]int64)
	for _, t := range m.all {
		if !t.Terminal() || m.recordKind(t) == usedRecord {
			continue
		}
		l := list{m.queues[t.Queue], m.recordKind(t)}
		if kept[l]++; m.isTrimmable(t) {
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

// trimDue removes, queue by queue, the records that are too many or past their time.
func (m *Machine) trimDue() {
	for q := m.nextQueueToTrim(); q != nil; q = m.nextQueueToTrim() {
		for kind := range usedRecord {
			for next, over := m.nextRecord(q, kind); over || next != nil && m.retainedUntil(next) <= m.now; next, over = m.nextRecord(q, kind) {
				if !m.evict(next, maxTrimsPerFinish+1) {
					return
				}
			}
		}
	}
}

// evict removes a record, or first a target of it, unless the entry has ended before that.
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

// maxClusterRecords returns the limit over all queues: unless it is set, what one queue may keep fits.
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

// trimCluster removes records above that limit, at most so many, and dead letters last. A removal can change the
// kind of the records that it needed. With again, those go before the next dead letter.
func (m *Machine) trimCluster(maxTrims int, rescan bool) {
	limit := m.maxClusterRecords()
	for kind := 0; kind < usedRecord; kind++ {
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

// nextClusterEviction returns the record that goes next, given how many each queue keeps: one of a queue that
// keeps more than it may, else the one whose time comes first. From level 7 on, a record whose time has not
// come yet goes only from the queue that has the most records to lose.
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

// firstOfLongestQueue returns the next record of the queue that has the most removable records of a kind.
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
