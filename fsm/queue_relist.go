package fsm

import (
	"math"
	"strconv"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Three values each determine the positions of many records in the retention lists
// (queue_retention_lists.go): the pin on the tasks of a batch, a queue's age limit for dead
// letters, and its age limit for ordinary records. When such a value changes, a relisting moves the
// affected records, newest first, over as many entries as necessary (S36). If the value has changed
// again by the end, the relisting starts over. Retention removes nothing while a relisting is in
// progress.

// relistingExtraBudget is how far the entry that starts a relisting may exceed its budget. Most
// relistings are small, and should not pause retention just because their entry is full.
const relistingExtraBudget = 2 * MaxTransitions

// relistedValue identifies a value whose change causes a relisting: a batch's pin, or one of a
// queue's two age limits.
type relistedValue struct {
	batch              uint64
	queue              string
	isOrdinaryAgeLimit bool
}

func (v relistedValue) key() string {
	if v.isOrdinaryAgeLimit {
		return "ordinary/" + v.queue
	}
	return strconv.FormatUint(v.batch, 10) + "/" + v.queue
}

func relistingKey(r *fsmpb.Relisting) string {
	return relistedValue{r.Batch, r.Queue, r.Ordinary}.key()
}

// deadLimitsFor returns the limits under which t's record is currently listed. During a relisting,
// these may be the old limits.
func (q *queueState) deadLimitsFor(t *Task) deadLimits {
	l := q.deadLimits()
	l.age = q.m.retention.valueAppliedToTask(relistedValue{queue: q.rec.name}, t.ID, l.age)
	return l
}

// indexedAgeLimit returns the age limit under which an ordinary record is currently listed.
func (q *queueState) indexedAgeLimit(o *Options, id uint64) int64 {
	value := relistedValue{queue: q.rec.name, isOrdinaryAgeLimit: true}
	return ordinaryAge(o, q.m.retention.valueAppliedToTask(value, id, q.policy().minOrdinaryAge()))
}

// relistingsForRetentionUpgrade returns the relistings that apply each queue's period to its finished tasks at the upgrade to
// level 7.
func (m *Machine) relistingsForRetentionUpgrade() (relistings []*fsmpb.Relisting) {
	m.queues.Scan(func(name string, _ *queueRecord) bool {
		if q := m.queueStates[name]; q.counts[Succeeded]+q.counts[Cancelled] > 0 {
			relistings = append(relistings, &fsmpb.Relisting{Queue: name, Ordinary: true})
		}
		return true
	})
	return relistings
}

// repositionRecords starts relistings after some values have changed. In each relisting, the caller must set
// New to the value before the change, as if a pass for that value had just finished.
func (m *Machine) repositionRecords(relistings ...*fsmpb.Relisting) {
	m.startRelistings(m.registerRelistings(relistings))
}

// registerRelistings registers relistings, so that all records stay listed under the old values. It
// returns those that were not already in progress. A record can depend on several values, so all
// relistings must be registered before any record moves.
func (m *Machine) registerRelistings(relistings []*fsmpb.Relisting) (added []*fsmpb.Relisting) {
	for _, r := range relistings {
		if _, busy := m.retention.relistings.Get(relistingKey(r)); !busy {
			m.retention.relistings.Set(relistingKey(r), r)
			added = append(added, r)
		}
	}
	return added
}

// startRelistings makes the first pass of relistings that were just registered.
func (m *Machine) startRelistings(relistings []*fsmpb.Relisting) {
	floor := -relistingExtraBudget
	if m.loading || !m.atLevel(feature.Cascades) {
		floor = math.MinInt
	}
	for _, r := range relistings {
		m.advanceRelisting(r, floor)
	}
}

// continueRelistings continues relistings within the entry's budget.
func (m *Machine) continueRelistings() {
	for m.budget > 0 && m.retention.relistings.Len() > 0 {
		_, r, _ := m.retention.relistings.Min()
		m.advanceRelisting(r, 0)
	}
}

// advanceRelisting moves records until all are listed under the current value, or until the budget
// has fallen to floor.
func (m *Machine) advanceRelisting(r *fsmpb.Relisting, floor int) {
	current, states := r.New, []uint32{uint32(Dead), uint32(Cancelled)}
	switch q := m.queueStates[r.Queue]; {
	case r.Batch != 0:
		current = int64(m.retention.pinnedBatches[r.Batch].strongest())
		states = append(states, uint32(Succeeded))
	case q == nil:
	case r.Ordinary:
		current = q.policy().minOrdinaryAge()
		states = []uint32{uint32(Succeeded), uint32(Cancelled)}
		r.Last = m.lastTask
	default:
		current = q.deadLimits().age
		r.Last = m.lastTask
	}
	for r.Next != 0 || r.New != current {
		if r.Next == 0 {
			r.Old = r.New
			r.New = current
			r.Next = r.Last
		}
		s := m.buildQuery(&fsmpb.TaskFilter{Queue: r.Queue, States: states, First: r.First, Last: r.Next})
		for id := range s.Descending {
			if m.budget <= floor {
				return
			}
			m.repositionRecord(id, func() { r.Next = id - 1 })
		}
		r.Next = 0
	}
	m.retention.relistings.Delete(relistingKey(r))
}

// repositionRecord calls change, which affects the position of a finished task's record, and moves the
// record accordingly.
func (m *Machine) repositionRecord(id uint64, change func()) {
	m.spendBudget(1)
	t, _ := m.tasks.Get(id)
	if t.Target() != nil { // a target is listed with its broadcast
		change()
		return
	}
	q, from := m.queueStates[t.Queue], m.recordClassOf(t)
	m.removeRetained(q, from, t)
	change()
	m.readdRetained(q, t, from, m.recordClassOf(t))
}
