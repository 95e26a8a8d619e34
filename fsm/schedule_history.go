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

// From level 4 on a schedule keeps a history of its own, which outlives the records of its tasks. Whoever may
// read the schedule's queue reads the errors, so from level 5 on it has only those of that queue.

const (
	// KeepRuns is the length of a schedule's history.
	KeepRuns = 20
	// maxRunErrorBytes is how many bytes of a task's error the history keeps.
	maxRunErrorBytes = 256
	// SkippedMisfire is Run.Skipped for fire times that the misfire policy has left out.
	SkippedMisfire = FireRefused
)

// Run is a finished task of a schedule, or consecutive fire times that made no task for one reason.
type Run struct {
	FireTime int64 // 0: triggered without one; of skipped times, the first
	Task     uint64
	State    State
	At       int64   // when the task finished, or the last time was skipped
	Error    string  // the start of the task's error, or else its reason
	Skipped  Outcome // why there is no task
	Count    uint64  // how often in a row
}

// finishedRun is a finished task that its schedule does not know of yet.
type finishedRun struct {
	schedule string
	Run
}

// onRunFinished notes that a task of a schedule has finished. The schedule learns of it after the command, which
// may be changing that very schedule.
func (m *Machine) onRunFinished(t *Task) {
	if t.Schedule() == "" || !m.atLevel(feature.ScheduleRuns) {
		return
	}
	message := cmp.Or(t.Error, t.Reason)
	if t.State == Cancelled {
		message = t.Reason // its error is that of an earlier attempt
	}
	if s := m.Schedule(t.Schedule()); s != nil && queueName(s.Task.GetQueue()) != t.Queue && m.atLevel(feature.DeletionTraces) {
		message = ""
	}
	run := Run{FireTime: t.Extras.FireTime, Task: t.ID, State: t.State, At: m.now, Error: strings.Clone(Clip(message, maxRunErrorBytes))}
	m.schedules.finishedRuns = append(m.schedules.finishedRuns, finishedRun{t.Schedule(), run})
}

// processFinishedRuns adds the tasks that have finished to the histories, and releases the tasks that waited for
// them.
func (m *Machine) processFinishedRuns() {
	for i := 0; i < len(m.schedules.finishedRuns); i++ { // a released broadcast may finish at once
		e := m.schedules.finishedRuns[i]
		if old := m.Schedule(e.schedule); old != nil {
			s := *old
			s.History, s.LastRun = record.AppendCopy(s.History, e.Run, KeepRuns), e.Run
			m.schedules.records.Set(s.Name, &s) // no index changes
		}
		m.releaseRun(e.schedule)
	}
	m.schedules.finishedRuns = nil
}

// recordSkip adds a fire time without a task to the history of s, which is not stored yet.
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

// ActiveRuns returns the oldest unfinished tasks of a schedule, at most limit, and how many there are in
// all.
func (m *Machine) ActiveRuns(name string, limit int) (oldest []*Task, total int) {
	ids := m.schedules.unfinishedRuns[name]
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
