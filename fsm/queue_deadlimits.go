package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// deadLimits holds the retention limits that apply to each of a queue's lists of dead letters.
type deadLimits struct {
	isMinimumAge bool // a task's own retention period applies only if it is longer than maxAge

	maxAge   int64 // the age limit of dead letters that set no retain of their own
	maxCount uint64
	maxBytes byteLimit

	// evictsOversizedRecordFirst applies when the record that expires last exceeds the byte limit
	// by itself. If it is set, that record is removed before all others (see lastExceedsByteLimit).
	evictsOversizedRecordFirst bool
}

// deadLimitsFromSettings returns the limits on dead letters that the settings imply at a feature
// level. From feature level 4 on, a limit on dead letters that is not set is the greater of its
// default and the queue's corresponding limit for other finished tasks.
func deadLimitsFromSettings(s *fsmpb.QueueSettings, level uint16) deadLimits {
	age := firstSet(nil, s.Retain, DefaultRetainDead)
	count, bytes := uint64(DefaultRetainCount), uint64(DefaultRetainBytes)
	if level >= feature.DeadLetterFloor {
		age = max(age, DefaultRetainDead)
		count = max(count, s.GetRetainCount())
		bytes = max(bytes, s.GetRetainBytes())
	}
	return deadLimits{
		maxAge:   max(firstSet(nil, s.RetainDead, age), 0),
		maxCount: firstSet(nil, s.RetainDeadCount, count),
		maxBytes: newByteLimit(s.RetainDeadBytes, bytes),

		isMinimumAge:               level >= feature.DeadLetterAges,
		evictsOversizedRecordFirst: s.RetainDeadBytes != nil && level >= feature.Weights,
	}
}

func (q *queueState) deadLimits() deadLimits {
	return deadLimitsFromSettings(q.rec.settings, q.m.level)
}

// ageLimit returns how long a dead letter is retained after it finishes.
func (l deadLimits) ageLimit(o *Options) int64 {
	switch {
	case o.QueueRetain:
		return l.maxAge
	case l.isMinimumAge:
		return max(o.Retain, l.maxAge)
	}
	return o.Retain
}

// expiry returns the time at which a dead letter reaches its age limit.
func (l deadLimits) expiry(t *Task) int64 { return base.AddTime(t.FinishedAt, l.ageLimit(t.Options)) }

// The rest of this file predicts how many dead letters a change would delete, without changing the
// state. The prediction assumes that a child task expires by its own age. In fact, a child is
// retained as long as the workflow that started it.

// DeadLoss counts the dead letters that retention removes from the state.
type DeadLoss struct {
	Removed  uint64
	Archived uint64 // those of Removed that the archive takes with their payloads
}

func (l DeadLoss) plus(other DeadLoss) DeadLoss {
	return DeadLoss{l.Removed + other.Removed, l.Archived + other.Archived}
}

// deadAndCancelledLists holds two lists for a queue: its DEAD tasks, and its tasks that were cancelled
// with a parent.
type deadAndCancelledLists [2][]deadRecord

type deadRecord struct {
	index.Key // At is the expiry time
	// count is the number of records: 1, plus one for each per-worker task if the dead letter is a
	// broadcast.
	count uint64
	size  retainedSize
	// removal is the loss if retention removes this dead letter.
	removal DeadLoss
}

func (m *Machine) addDeadLetter(to *deadAndCancelledLists, t *Task, p retentionPolicy, now int64) {
	expiry := deadLimitsFromSettings(p.settings, p.level).expiry(t)
	r := deadRecord{index.Key{At: expiry, ID: t.ID}, 1, m.retainedSizeOf(t), DeadLoss{Removed: 1}}
	if p.archivesWholeTask(t, now) {
		r.removal.Archived = 1
	}
	if t.Broadcast() != nil {
		for target := range m.Targets(t.ID, 0) {
			r.count++
			r.size = r.size.plus(m.retainedSizeOf(target))
		}
	}
	list := &to[base.Bit(t.State != Dead)]
	*list = append(*list, r)
}

// countOverLimits returns how many records retention would delete from each of the two lists at the
// time now, because they exceed the limits l.
func (d *deadAndCancelledLists) countOverLimits(l deadLimits, now int64) (lost [2]DeadLoss) {
	for i, list := range d {
		slices.SortFunc(list, func(a, b deadRecord) int { return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(b.ID, a.ID)) })
		var count uint64
		var size retainedSize
		// The list is sorted by expiry, latest first. Records at its start that exceed the byte
		// limit by themselves are deleted first, so they do not add to size. trailingOversize stays
		// true while the loop is among those records.
		trailingOversize := l.evictsOversizedRecordFirst
		for _, r := range list {
			count += r.count
			trailingOversize = trailingOversize && !l.maxBytes.allows(r.size)
			if trailingOversize {
				lost[i] = lost[i].plus(r.removal)
				continue
			}
			size = size.plus(r.size)
			if count > l.maxCount || !l.maxBytes.allows(size) || r.At <= now {
				lost[i] = lost[i].plus(r.removal)
			}
		}
	}
	return lost
}

// DeadLossOfQueue returns the dead letters that retention would remove if the SetQueue were applied
// at the time now.
func (m *Machine) DeadLossOfQueue(c *fsmpb.SetQueue, now int64) DeadLoss {
	q := m.queueStates[queueName(c.GetQueue())]
	if q == nil {
		return DeadLoss{}
	}
	policy := m.retentionPolicyFor(mergeSettings(q.rec.settings, c.GetSettings(), c.GetUnset()))
	before, after := q.deadLimits(), deadLimitsFromSettings(policy.settings, m.level)
	if q.rec.retentionPaused {
		if c.Paused == nil || *c.Paused {
			return DeadLoss{}
		}
	} else if after.maxAge >= before.maxAge && after.maxCount >= before.maxCount && after.maxBytes.covers(before.maxBytes) {
		return DeadLoss{}
	}
	isChanged := func(other *queueState) bool { return other == q }
	return m.predictDeletionsWithClusterLimit(m.predictQueueLoss(q, policy, now), m.RetainCount(), isChanged, now)
}

// ShortensDeadLetterAge reports whether the SetQueue lowers the age limit of its queue's dead letters.
func (m *Machine) ShortensDeadLetterAge(c *fsmpb.SetQueue) bool {
	settings := new(fsmpb.QueueSettings)
	if q := m.queueStates[queueName(c.GetQueue())]; q != nil {
		settings = q.rec.settings
	}
	changed := mergeSettings(settings, c.GetSettings(), c.GetUnset())
	return deadLimitsFromSettings(changed, m.level).maxAge < deadLimitsFromSettings(settings, m.level).maxAge
}

// DeadLossOfResumption returns the dead letters that retention would remove after a ResumeRestored at the
// time now.
func (m *Machine) DeadLossOfResumption(now int64) DeadLoss {
	var lost [2]DeadLoss
	for _, name := range m.queues.Keys() {
		if q := m.queueStates[name]; q.rec.retentionPaused {
			for i, loss := range m.predictQueueLoss(q, q.policy(), now) {
				lost[i] = lost[i].plus(loss)
			}
		}
	}
	return m.predictDeletionsWithClusterLimit(lost, m.RetainCount(), func(*queueState) bool { return true }, now)
}

// DeadLossOfRetention returns the dead letters that retention would remove after a SetRetention.
func (m *Machine) DeadLossOfRetention(c *fsmpb.SetRetention) DeadLoss {
	limit := cmp.Or(c.GetCount(), m.retention.defaultMaxCount())
	return m.predictDeletionsWithClusterLimit([2]DeadLoss{}, limit, func(*queueState) bool { return false }, m.now)
}

// predictQueueLoss returns what a queue's own limits would remove from its two lists of dead letters.
func (m *Machine) predictQueueLoss(q *queueState, p retentionPolicy, now int64) [2]DeadLoss {
	var dead deadAndCancelledLists
	for class := deadLetter; class <= cancelledDependent; class++ {
		for it := range q.retentionLists[class].removalOrder.From(index.Key{}) {
			t, _ := m.tasks.Get(it.ID)
			m.addDeadLetter(&dead, t, p, now)
		}
	}
	return dead.countOverLimits(deadLimitsFromSettings(p.settings, p.level), now)
}

// predictDeletionsWithClusterLimit returns the dead letters that retention would remove, given the
// cluster-wide limit on records. queueLoss is the result of predictQueueLoss for the queues that change.
// The records of other queues whose retention is paused count towards the cluster-wide limit, but
// are not removed.
func (m *Machine) predictDeletionsWithClusterLimit(queueLoss [2]DeadLoss, limit uint64, isChanged func(*queueState) bool, now int64) (lost DeadLoss) {
	for i, class := range [...]recordClass{deadLetter, cancelledDependent} {
		lost = lost.plus(queueLoss[i])
		all := uint64(m.retention.counts[class])
		if all-queueLoss[i].Removed <= limit {
			continue
		}
		var paused, unarchived uint64
		for _, name := range m.queues.Keys() {
			q := m.queueStates[name]
			if q.rec.retentionPaused && !isChanged(q) {
				paused += uint64(q.retentionLists[class].count)
				continue
			}
			for it := range q.retentionLists[class].removalOrder.From(index.Key{}) {
				if !q.policy().archivesWholeTask(m.tasks.Head(it.ID), now) {
					unarchived++
				}
			}
		}
		// Assume the worst: that the limit first removes the records that the archive does not take.
		remaining := all - queueLoss[i].Removed
		excess := remaining - min(remaining, max(limit, paused))
		lost = lost.plus(DeadLoss{Removed: excess, Archived: excess - min(excess, unarchived)})
	}
	return lost
}

// DeadLossAt returns, by queue, how many dead letters retention would delete at the given feature
// level and time. The level must be at least feature.DeadRetention. If now is 0, no dead letter
// counts as expired.
func (m *Machine) DeadLossAt(level uint16, now int64) map[string]uint64 {
	dead := make(map[string]*deadAndCancelledLists)
	for _, state := range [...]State{Dead, Cancelled} {
		for id := range m.searchIndex.InState(state).From(0) {
			t, _ := m.tasks.Get(id)
			if t.Target() != nil || (state == Cancelled && !WasCancelledWithParent(t)) || m.recordClassOf(t) == pinnedRecord {
				continue
			}
			if dead[t.Queue] == nil {
				dead[t.Queue] = new(deadAndCancelledLists)
			}
			m.addDeadLetter(dead[t.Queue], t, retentionPolicy{settings: m.queueStates[t.Queue].rec.settings, level: level}, now)
		}
	}
	lost := make(map[string]uint64)
	for name, d := range dead { // order-free: each queue has its own count
		if rec := m.queueStates[name].rec; !rec.retentionPaused {
			if n := d.countOverLimits(deadLimitsFromSettings(rec.settings, level), now); n[0].Removed+n[1].Removed > 0 {
				lost[name] = n[0].Removed + n[1].Removed
			}
		}
	}
	return lost
}
