package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/logcodec"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// From feature level 4 on, a schedule has its own history of runs, which outlives the records of
// its tasks. Any caller that may read the schedule's queue can read the errors in the history. From
// feature level 5 on, the history therefore omits the errors of tasks that are in another queue.

const (
	// KeepRuns is the length of a schedule's history.
	KeepRuns = 20
	// maxRunErrorBytes is how many bytes of a task's error the history keeps.
	maxRunErrorBytes = 256
	// SkippedMisfire is the value of Run.Skipped for fire times that the misfire policy has
	// skipped.
	SkippedMisfire = FireRefused
)

// Run is an entry in a schedule's history. It is either a finished task, or consecutive fire times
// that created no task for the same reason.
type Run struct {
	// FireTime is the task's fire time, or the first of the skipped fire times. It is 0 if the task
	// was triggered without a fire time.
	FireTime int64
	Task     uint64
	State    State
	At       int64   // when the task finished, or when the last fire time was skipped
	Error    string  // the beginning of the task's error, or its reason if it has no error
	Skipped  Outcome // the reason why no task was created
	Count    uint64  // how many times in a row the schedule has skipped for that reason
}

// finishedRun is a finished task that has not been added to its schedule's history yet.
type finishedRun struct {
	schedule string
	Run
}

// onRunFinished queues a finished task for its schedule's history. The schedule is updated only
// after the command, because the command may be changing that same schedule.
func (m *Machine) onRunFinished(t *Task) {
	if t.Schedule() == "" || !m.atLevel(feature.ScheduleRuns) {
		return
	}
	message := cmp.Or(t.Error, t.Reason)
	if t.State == Cancelled {
		// The Error of a cancelled task comes from an earlier attempt, and does not explain the
		// cancellation.
		message = t.Reason
	}
	if s := m.Schedule(t.Schedule()); s != nil && queueName(s.Task.GetQueue()) != t.Queue && m.atLevel(feature.DeletionTraces) {
		message = ""
	}
	run := Run{FireTime: t.Extras.FireTime, Task: t.ID, State: t.State, At: m.now, Error: strings.Clone(Clip(message, maxRunErrorBytes))}
	m.schedules.finishedRuns = append(m.schedules.finishedRuns, finishedRun{t.Schedule(), run})
}

// processFinishedRuns adds the tasks that the last command has finished to the histories of their
// schedules. It also unblocks the tasks that had to wait for those runs to finish.
func (m *Machine) processFinishedRuns() {
	for i := 0; i < len(m.schedules.finishedRuns); i++ { // the list can grow, because a released broadcast may finish immediately
		e := m.schedules.finishedRuns[i]
		if old := m.Schedule(e.schedule); old != nil {
			s := *old
			s.History = record.AppendCopy(s.History, e.Run, KeepRuns)
			s.LastRun = e.Run
			m.schedules.records.Set(s.Name, &s) // no index depends on the history
		}
		m.unblockNextRunOfSchedule(e.schedule)
	}
	m.schedules.finishedRuns = nil
}

// recordSkip adds a fire time that created no task to the history of s, which the caller must
// store.
func (m *Machine) recordSkip(s *Schedule, at int64, reason Outcome) {
	if !m.atLevel(feature.ScheduleRuns) {
		return
	}
	if n := len(s.History); n > 0 && s.History[n-1].Skipped == reason {
		s.History = slices.Clone(s.History)
		s.History[n-1].At = m.now
		s.History[n-1].Count++
		return
	}
	s.History = record.AppendCopy(s.History, Run{FireTime: at, At: m.now, Skipped: reason, Count: 1}, KeepRuns)
}

// ActiveRuns returns up to limit of a schedule's oldest unfinished tasks, and the total number of
// its unfinished tasks.
func (m *Machine) ActiveRuns(name string, limit int) (oldest []*Task, total int) {
	ids := m.schedules.unfinishedIDsBySchedule[name]
	for id := range ids.From(0) {
		if len(oldest) == limit {
			break
		}
		t, _ := m.tasks.Get(id)
		oldest = append(oldest, t)
	}
	return oldest, ids.Len()
}

func (r Run) toRecord() *fsmpb.RunRecord {
	return &fsmpb.RunRecord{FireTime: r.FireTime, Task: r.Task, State: uint32(r.State), At: r.At, Error: r.Error, Skipped: uint32(r.Skipped), Count: r.Count}
}

func decodeRun(r *fsmpb.RunRecord) Run {
	return Run{
		FireTime: r.GetFireTime(), Task: r.GetTask(), State: State(r.GetState()), At: r.GetAt(), Error: r.GetError(),
		Skipped: Outcome(r.GetSkipped()), Count: r.GetCount(),
	}
}

// isRunRecordNewer reports whether a record has a field, state or outcome that this binary does not know.
func isRunRecordNewer(r *fsmpb.RunRecord) bool {
	return r != nil && (logcodec.HasUnknownFields(r) || r.State > uint32(Cancelled) || r.Skipped > uint32(record.LastOutcome))
}
