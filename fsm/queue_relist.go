package fsm

import (
	"math"
	"strconv"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// A reposition job (an fsmpb.Relisting) moves the records of finished tasks to new positions in the
// retention lists (queue_retention_lists.go). It runs after a setting has changed on which many
// positions depend. There are three such settings:
//   - how strongly a batch's tasks are protected from retention;
//   - a queue's age limit for dead letters;
//   - a queue's age limit for its other (ordinary) records.
//
// A job moves the affected records newest first. It takes as many log entries as necessary, because
// the work of each entry must be bounded (S36). If the setting has changed again by the end, the
// job starts over. Retention removes nothing while a job is in progress.

// repositionJobExtraBudget is how far an entry may exceed its budget when it starts a job that
// moves records to new positions in the retention lists. Retention pauses until all records have
// moved. Most jobs are small, and should not pause it just because their entry is full.
const repositionJobExtraBudget = 2 * MaxTransitions

// retentionSettingID identifies a setting that determines the positions of many records in the
// retention lists. The setting is one of the following:
//   - If batch is set, it is how strongly that batch's tasks are protected from retention.
//   - If isOrdinaryAgeLimit is set, it is the queue's age limit for tasks that are not dead
//     letters.
//   - Otherwise it is the queue's age limit for dead letters.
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

// deadLimitsUsedForPosition returns the limits on dead letters that t's position in its retention
// list is based on. After a change of the age limit, it returns the old limit until t's record has
// been moved.
func (q *queueState) deadLimitsUsedForPosition(t *Task) deadLimits {
	l := q.deadLimits()
	l.maxAge = q.m.retention.settingUsedForPosition(retentionSettingID{queue: q.rec.name}, t.ID, l.maxAge)
	return l
}

// ageLimitUsedForPosition returns the age limit that a finished task's position in its retention
// list is based on, for a task that is not a dead letter. After a change of the queue's retention
// period, it uses the old period until the task's record has been moved.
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

// repositionRecords starts jobs that move records to their new positions in the retention lists,
// one job for each retention setting that has changed. A job's New field is the value that the
// records' positions currently reflect. The caller must therefore set it to the value before the
// change.
func (m *Machine) repositionRecords(jobs ...*fsmpb.Relisting) {
	m.startRepositionJobs(m.registerRepositionJobs(jobs))
}

// registerRepositionJobs records that some retention settings have changed, with one job for each
// setting. It moves no record, and the old setting applies to each record until its job moves it.
// It returns the jobs that were not already in progress.
//
// A record's position can depend on several settings, so all jobs must be registered before any
// record moves.
func (m *Machine) registerRepositionJobs(jobs []*fsmpb.Relisting) (added []*fsmpb.Relisting) {
	for _, r := range jobs {
		if _, busy := m.retention.repositionJobs.Get(repositionJobKey(r)); !busy {
			m.retention.repositionJobs.Set(repositionJobKey(r), r)
			added = append(added, r)
		}
	}
	return added
}

// startRepositionJobs runs the first part of newly registered jobs, which move records to new
// positions in the retention lists. It may exceed the entry's budget.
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

// advanceRepositionJob continues the job r, which handles the change of one retention setting. It
// moves the affected records to the positions in the retention lists that follow from the setting's
// current value. It stops early if the entry's remaining budget falls to minBudget.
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

// repositionRecord takes a finished task's record out of its retention list, calls applyChange, and
// inserts the record again. applyChange may alter anything that determines the record's position.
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
