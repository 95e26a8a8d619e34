package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// deadLimits are the limits on each of a queue's lists of dead letters.
type deadLimits struct {
	age   int64 // of dead letters that name no retain themselves
	count uint64
	bytes byteLimit

	oversizeFirst bool // see lastNeverFits
}

// deadLimitsOf returns the limits that settings mean at a feature level. The ordinary limits can raise a
// limit that is not set, and never lower it.
func deadLimitsOf(s *fsmpb.QueueSettings, level uint16) deadLimits {
	age := firstSet(nil, s.Retain, DefaultRetainDead)
	count, bytes := uint64(DefaultRetainCount), uint64(DefaultRetainBytes)
	if level >= feature.DeadLetterFloor {
		age = max(age, DefaultRetainDead)
		count = max(count, s.GetRetainCount())
		bytes = max(bytes, s.GetRetainBytes())
	}
	return deadLimits{
		age:   max(firstSet(nil, s.RetainDead, age), 0),
		count: firstSet(nil, s.RetainDeadCount, count),
		bytes: byteLimitOf(s.RetainDeadBytes, bytes),

		oversizeFirst: s.RetainDeadBytes != nil && level >= feature.Weights,
	}
}

func (q *queueState) deadLimits() deadLimits { return deadLimitsOf(q.rec.settings, q.m.level) }

// ageLimit returns how long after its end a dead letter is kept.
func (l deadLimits) ageLimit(o *Options) int64 {
	if o.QueueRetain {
		return l.age
	}
	return o.Retain
}

// expiry is when a dead letter is too old.
func (l deadLimits) expiry(t *Task) int64 { return base.AddTime(t.FinishedAt, l.ageLimit(t.Options)) }

// The rest of this file predicts how many dead letters a change deletes. It changes nothing. It counts a called
// task by its own age, although that one stays as long as its caller.

// deadLetters are a queue's DEAD tasks, and its tasks that were cancelled with a parent.
type deadLetters [2][]deadRecord

type deadRecord struct {
	index.Key        // its time is the expiry
	count     uint64 // with the targets of a broadcast
	size      keptSize
}

func (m *Machine) addDeadLetter(to *deadLetters, t *Task, l deadLimits) {
	r := deadRecord{index.Key{At: l.expiry(t), ID: t.ID}, 1, m.keptSizeOf(t)}
	if t.Broadcast() != nil {
		for target := range m.Targets(t.ID, 0) {
			r.count++
			r.size = r.size.plus(m.keptSizeOf(target))
		}
	}
	list := &to[base.Bit(t.State != Dead)]
	*list = append(*list, r)
}

// loss returns how many of each list exceed the limits at a time.
func (d *deadLetters) loss(l deadLimits, now int64) (lost [2]uint64) {
	for i, list := range d {
		slices.SortFunc(list, func(a, b deadRecord) int { return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(b.ID, a.ID)) })
		var count uint64
		var size keptSize
		last := l.oversizeFirst // no later record stays
		for _, r := range list {
			count += r.count
			last = last && !l.bytes.allows(r.size)
			if last {
				lost[i]++
				continue
			}
			size = size.plus(r.size)
			if count > l.count || !l.bytes.allows(size) || r.At <= now {
				lost[i]++
			}
		}
	}
	return lost
}

// DeadLossOfQueue returns how many dead letters retention deletes if a queue is changed now.
func (m *Machine) DeadLossOfQueue(c *fsmpb.SetQueue, now int64) uint64 {
	q := m.queueStates[queueName(c.GetQueue())]
	if q == nil {
		return 0
	}
	was, is := q.deadLimits(), deadLimitsOf(changedSettings(q.rec.settings, c.GetSettings(), c.GetUnset()), m.level)
	if q.rec.retentionPaused {
		if c.Paused == nil || *c.Paused {
			return 0
		}
	} else if is.age >= was.age && is.count >= was.count && is.bytes.covers(was.bytes) {
		return 0
	}
	var dead deadLetters
	for class := deadLetter; class <= deadDependent; class++ {
		for it := range q.kept[class].order.From(index.Key{}) {
			t, _ := m.tasks.Get(it.ID)
			m.addDeadLetter(&dead, t, is)
		}
	}
	return m.lossOverAll(dead.loss(is, now), m.RetainCount(), q)
}

// DeadLossOfRetention returns how many dead letters retention deletes after a SetRetention.
func (m *Machine) DeadLossOfRetention(c *fsmpb.SetRetention) uint64 {
	return m.lossOverAll([2]uint64{}, cmp.Or(c.GetCount(), m.retention.defaultMaxCount()), nil)
}

// lossOverAll adds the effect of the limit over all queues to the loss of one queue, which may be nil. The
// records of other queues with paused retention count towards that limit, and stay.
func (m *Machine) lossOverAll(ofQueue [2]uint64, limit uint64, changed *queueState) (lost uint64) {
	for i, class := range [...]recordClass{deadLetter, deadDependent} {
		all, paused := uint64(m.retention.counts[class]), uint64(0)
		m.queues.Scan(func(name string, rec *queueRecord) bool {
			if rec.retentionPaused && m.queueStates[name] != changed {
				paused += uint64(m.queueStates[name].kept[class].count)
			}
			return all > limit
		})
		lost += max(ofQueue[i], all-min(all, max(limit, paused)))
	}
	return lost
}

// DeadLossAt returns, by queue, how many dead letters retention deletes once the table is at a feature level
// and a time. The level must be at least feature.DeadRetention. At time 0 none is too old.
func (m *Machine) DeadLossAt(level uint16, now int64) map[string]uint64 {
	dead := make(map[string]*deadLetters)
	for _, state := range [...]State{Dead, Cancelled} {
		for id := range m.searchIndex.InState(state).From(0) {
			t, _ := m.tasks.Get(id)
			if t.Target() != nil || state == Cancelled && !cancelledWithParent(t) || m.classOf(t) == neededRecord {
				continue
			}
			if dead[t.Queue] == nil {
				dead[t.Queue] = new(deadLetters)
			}
			m.addDeadLetter(dead[t.Queue], t, deadLimitsOf(m.queueStates[t.Queue].rec.settings, level))
		}
	}
	lost := make(map[string]uint64)
	for name, d := range dead { // order-free: each queue has its own count
		if rec := m.queueStates[name].rec; !rec.retentionPaused {
			if n := d.loss(deadLimitsOf(rec.settings, level), now); n[0]+n[1] > 0 {
				lost[name] = n[0] + n[1]
			}
		}
	}
	return lost
}
