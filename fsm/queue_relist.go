package fsm

import (
	"math"
	"strconv"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A relisting moves the records of finished tasks to their new positions in the retention lists
// (queue_retention_lists.go), after a value has changed on which many positions depend. There are
// three such values:
//   - how strongly a batch's tasks are protected from retention (their pin);
//   - a queue's age limit for dead letters;
//   - a queue's age limit for its other (ordinary) records.
//
// A relisting moves the affected records newest first, and takes as many log entries as necessary,
// so that the work of each entry is bounded (S36). If the value has changed again by the end, the
// relisting starts over. Retention removes nothing while a relisting is in progress.

// relistingExtraBudget is how far an entry may exceed its budget when it begins to move records
// between positions in the retention lists (a relisting). Retention pauses until all records have
// moved. Most relistings are small, and should not pause it just because their entry is full.
const relistingExtraBudget = 2 * MaxTransitions

// relistedValue identifies a value that determines the positions of many records in the retention
// lists. It is either the protection of a batch's tasks from retention, or one of a queue's two age
// limits: for dead letters, or for other records.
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

// deadLimitsFor returns the limits on dead letters from which t's current position in its retention
// list was computed. After the age limit has changed, it returns the old limit until t's record has
// been moved.
func (q *queueState) deadLimitsFor(t *Task) deadLimits {
	l := q.deadLimits()
	l.age = q.m.retention.valueAppliedToTask(relistedValue{queue: q.rec.name}, t.ID, l.age)
	return l
}

// indexedAgeLimit returns the age limit from which a record's current position in the list of
// ordinary records was computed. After the queue's retention period has changed, it uses the old
// period until the record has been moved.
func (q *queueState) indexedAgeLimit(o *Options, id uint64) int64 {
	value := relistedValue{queue: q.rec.name, isOrdinaryAgeLimit: true}
	return ordinaryAge(o, q.m.retention.valueAppliedToTask(value, id, q.policy().minOrdinaryAge()))
}

// relistingsForRetentionUpgrade returns the jobs that reposition each queue's finished tasks at the
// upgrade to feature level 7. From that level on, a queue's current retention period applies to its
// existing tasks too.
func (m *Machine) relistingsForRetentionUpgrade() (relistings []*fsmpb.Relisting) {
	m.queues.Scan(func(name string, _ *queueRecord) bool {
		if q := m.queueStates[name]; q.counts[Succeeded]+q.counts[Cancelled] > 0 {
			relistings = append(relistings, &fsmpb.Relisting{Queue: name, Ordinary: true})
		}
		return true
	})
	return relistings
}

// repositionRecords begins to move records to their new positions in the retention lists, after
// some values have changed. There is one Relisting for each value. The caller must set the New
// field of each Relisting to the value before the change, because New is the value that the
// records' positions currently reflect.
func (m *Machine) repositionRecords(relistings ...*fsmpb.Relisting) {
	m.startRelistings(m.registerRelistings(relistings))
}

// registerRelistings records that the given values have changed, without moving any record in the
// retention lists. The old values apply to each record until it is moved. It returns the relistings
// that were not already in progress. A record's position can depend on several values, so all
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

// startRelistings begins to move the records that the newly registered relistings affect to their
// new positions in the retention lists. It may exceed the entry's budget.
func (m *Machine) startRelistings(relistings []*fsmpb.Relisting) {
	floor := -relistingExtraBudget
	if m.loading || !m.atLevel(feature.Cascades) {
		floor = math.MinInt
	}
	for _, r := range relistings {
		m.advanceRelisting(r, floor)
	}
}

// continueRelistings continues to move records to their new positions in the retention lists,
// within the entry's budget.
func (m *Machine) continueRelistings() {
	for m.budget > 0 && m.retention.relistings.Len() > 0 {
		_, r, _ := m.retention.relistings.Min()
		m.advanceRelisting(r, 0)
	}
}

// advanceRelisting moves the records that r affects to the positions in the retention lists that
// the current value gives them. It stops early if the entry's remaining budget falls to floor.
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
	// A broadcast's per-worker task has no position of its own. It moves with the broadcast.
	if t.Target() != nil {
		change()
		return
	}
	q, from := m.queueStates[t.Queue], m.recordClassOf(t)
	m.removeRetained(q, from, t)
	change()
	m.readdRetained(q, t, from, m.recordClassOf(t))
}
