package fsm

import (
	"math"
	"strconv"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Two values decide where many records stand in retention's lists (queue_kept.go): the pin on the tasks of a batch,
// and a queue's age limit for dead letters. When one changes, a relisting moves the records, newest first, in as
// many entries as that takes (S36). If the value has changed again by its end, it starts over. Retention removes
// nothing meanwhile.

// relistingOverdraft is how far the entry that begins a relisting may exceed its budget. Most relistings are small,
// and should not pause retention because their entry is full.
const relistingOverdraft = 2 * MaxTransitions

func relistingKey(batch uint64, queue string) string {
	return strconv.FormatUint(batch, 10) + "/" + queue
}

// deadLimitsFor returns the limits by which a record is listed.
func (q *queueState) deadLimitsFor(t *Task) deadLimits {
	l := q.deadLimits()
	l.age = q.m.retention.effectiveValue(0, q.rec.name, t.ID, l.age)
	return l
}

// relist follows a change of a value. r.New is the value before, as if a pass for that one had just ended.
func (m *Machine) relist(r *fsmpb.Relisting) {
	key := relistingKey(r.Batch, r.Queue)
	if _, busy := m.retention.relistings.Get(key); busy {
		return
	}
	m.retention.relistings.Set(key, r)
	if m.loading || !m.atLevel(feature.Cascades) {
		m.advanceRelisting(r, math.MinInt)
	} else {
		m.advanceRelisting(r, -relistingOverdraft)
	}
}

// continueRelistings continues relistings within the entry's budget.
func (m *Machine) continueRelistings() {
	for m.budget > 0 && m.retention.relistings.Len() > 0 {
		_, r, _ := m.retention.relistings.Min()
		m.advanceRelisting(r, 0)
	}
}

// advanceRelisting moves records until all are listed by the present value, or the budget has fallen to floor.
func (m *Machine) advanceRelisting(r *fsmpb.Relisting, floor int) {
	present, states := r.New, []uint32{uint32(Dead), uint32(Cancelled)}
	if r.Batch != 0 {
		present, states = int64(m.retention.pinnedBatches[r.Batch].strongest()), append(states, uint32(Succeeded))
	} else if q := m.queueStates[r.Queue]; q != nil {
		present, r.Last = q.deadLimits().age, m.lastTask
	}
	for r.Next != 0 || r.New != present {
		if r.Next == 0 {
			r.Old, r.New, r.Next = r.New, present, r.Last
		}
		s := m.searchFor(&fsmpb.TaskFilter{Queue: r.Queue, States: states, First: r.First, Last: r.Next})
		for id := range s.Descending {
			if m.budget <= floor {
				return
			}
			m.relistRecord(id, func() { r.Next = id - 1 })
		}
		r.Next = 0
	}
	m.retention.relistings.Delete(relistingKey(r.Batch, r.Queue))
}

// relistRecord makes a change on which the place of a finished task's record depends.
func (m *Machine) relistRecord(id uint64, change func()) {
	m.spend(1)
	t, _ := m.tasks.Get(id)
	if t.Target() != nil { // it is listed with its broadcast
		change()
		return
	}
	q, from := m.queueStates[t.Queue], m.classOf(t)
	m.unkeep(q, from, t)
	change()
	m.rekeep(q, t, from, m.classOf(t))
}
