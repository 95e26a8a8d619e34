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

// repositionJobExtraBudget is how far an entry may exceed its budget when it begins to move records
// between positions in the retention lists (a relisting). Retention pauses until all records have
// moved. Most relistings are small, and should not pause it just because their entry is full.
const repositionJobExtraBudget = 2 * MaxTransitions

// retentionSettingID identifies a value that determines the positions of many records in the retention
// lists. It is either the protection of a batch's tasks from retention, or one of a queue's two age
// limits: for dead letters, or for other records.
type retentionSettingID struct {
	batch              uint64
	queue              string
	isOrdinaryAgeLimit bool
}

func (v retentionSettingID) key() string {
	if v.isOrdinaryAgeLimit {
		return "ordinary/" + v.queue
	}
	return strconv.FormatUint(v.batch, 10) + "/" + v.queue
}

func repositionJobKey(r *fsmpb.Relisting) string {
	return retentionSettingID{r.Batch, r.Queue, r.Ordinary}.key()
}

// deadLimitsUsedForPosition returns the limits on dead letters from which t's current position in its retention
// list was computed. After the age limit has changed, it returns the old limit until t's record has
// been moved.
func (q *queueState) deadLimitsUsedForPosition(t *Task) deadLimits {
	l := q.deadLimits()
	l.maxAge = q.m.retention.settingUsedForPosition(retentionSettingID{queue: q.rec.name}, t.ID, l.maxAge)
	return l
}

// ageLimitUsedForPosition returns the age limit from which a record's current position in the list of
// ordinary records was computed. After the queue's retention period has changed, it uses the old
// period until the record has been moved.
func (q *queueState) ageLimitUsedForPosition(o *Options, id uint64) int64 {
	value := retentionSettingID{queue: q.rec.name, isOrdinaryAgeLimit: true}
	return ageLimitOfNonDeadLetter(o, q.m.retention.settingUsedForPosition(value, id, q.policy().minAgeLimitOfNonDeadLetters()))
}

// repositionJobsForLevel7Upgrade returns the jobs that reposition each queue's finished tasks at the
// upgrade to feature level 7. From that level on, a queue's current retention period applies to its
// existing tasks too.
func (m *Machine) repositionJobsForLevel7Upgrade() (jobs []*fsmpb.Relisting) {
	m.queues.Scan(func(name string, _ *queueRecord) bool {
		if q := m.queueStates[name]; q.taskCountByState[Succeeded]+q.taskCountByState[Cancelled] > 0 {
			jobs = append(jobs, &fsmpb.Relisting{Queue: name, Ordinary: true})
		}
		return true
	})
	return jobs
}

// repositionRecords begins to move records to their new positions in the retention lists, after
// some values have changed. There is one Relisting for each value. The caller must set the New
// field of each Relisting to the value before the change, because New is the value that the
// records' positions currently reflect.
func (m *Machine) repositionRecords(jobs ...*fsmpb.Relisting) {
	m.startRepositionJobs(m.registerRepositionJobs(jobs))
}

// registerRepositionJobs records that the given values have changed, without moving any record in the
// retention lists. The old values apply to each record until it is moved. It returns the relistings
// that were not already in progress. A record's position can depend on several values, so all
// relistings must be registered before any record moves.
func (m *Machine) registerRepositionJobs(jobs []*fsmpb.Relisting) (added []*fsmpb.Relisting) {
	for _, r := range jobs {
		if _, busy := m.retention.repositionJobs.Get(repositionJobKey(r)); !busy {
			m.retention.repositionJobs.Set(repositionJobKey(r), r)
			added = append(added, r)
		}
	}
	return added
}

// startRepositionJobs begins to move the records that the newly registered relistings affect to their
// new positions in the retention lists. It may exceed the entry's budget.
func (m *Machine) startRepositionJobs(jobs []*fsmpb.Relisting) {
	minBudget := -repositionJobExtraBudget
	if m.isLoadingSnapshot || !m.atLevel(feature.Cascades) {
		minBudget = math.MinInt
	}
	for _, r := range jobs {
		m.advanceRepositionJob(r, minBudget)
	}
}

// continueRepositionJobs continues to move records to their new positions in the retention lists,
// within the entry's budget.
func (m *Machine) continueRepositionJobs() {
	for m.workBudget > 0 && m.retention.repositionJobs.Len() > 0 {
		_, r, _ := m.retention.repositionJobs.Min()
		m.advanceRepositionJob(r, 0)
	}
}

// advanceRepositionJob moves the records that r affects to the positions in the retention lists that
// the current value gives them. It stops early if the entry's remaining budget falls to floor.
func (m *Machine) advanceRepositionJob(r *fsmpb.Relisting, minBudget int) {
	current, states := r.New, []uint32{uint32(Dead), uint32(Cancelled)}
	switch q := m.queueStates[r.Queue]; {
	case r.Batch != 0:
		current = int64(m.retention.pinnedBatches[r.Batch].strongest())
		states = append(states, uint32(Succeeded))
	case q == nil:
	case r.Ordinary:
		current = q.policy().minAgeLimitOfNonDeadLetters()
		states = []uint32{uint32(Succeeded), uint32(Cancelled)}
		r.Last = m.lastTaskID
	default:
		current = q.deadLimits().maxAge
		r.Last = m.lastTaskID
	}
	for r.Next != 0 || r.New != current {
		if r.Next == 0 {
			r.Old = r.New
			r.New = current
			r.Next = r.Last
		}
		s := m.buildQuery(&fsmpb.TaskFilter{Queue: r.Queue, States: states, First: r.First, Last: r.Next})
		for id := range s.Descending {
			if m.workBudget <= minBudget {
				return
			}
			m.repositionRecord(id, func() { r.Next = id - 1 })
		}
		r.Next = 0
	}
	m.retention.repositionJobs.Delete(repositionJobKey(r))
}

// repositionRecord calls change, which affects the position of a finished task's record, and moves the
// record accordingly.
func (m *Machine) repositionRecord(id uint64, applyChange func()) {
	m.spendBudget(1)
	t, _ := m.tasks.Get(id)
	// A broadcast's per-worker task has no position of its own. It moves with the broadcast.
	if t.Target() != nil {
		applyChange()
		return
	}
	q, from := m.queueStates[t.Queue], m.recordClassOf(t)
	m.removeRetained(q, from, t)
	applyChange()
	m.reinsertInRetentionList(q, t, from, m.recordClassOf(t))
}
