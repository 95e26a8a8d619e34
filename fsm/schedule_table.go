package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// scheduleTable holds the cron schedules, and indexes the tasks that they have submitted.
type scheduleTable struct {
	records     ordered.Map[string, *Schedule] // by name; immutable
	lastVersion uint64                         // the latest Schedule.Version that was issued

	// Indexes.
	byPlanTime     ordered.Set[dueName]    // the schedules that are not paused, ordered by the time at which the leader must plan or fire them
	unfinishedRuns map[string]*index.IDSet // schedule → its unfinished tasks
	heldRuns       map[string]*index.IDSet // schedule → its tasks that wait for an earlier run

	// The state of the current command.
	finishedRuns []finishedRun // the finished tasks that Machine.processFinishedRuns has yet to add to the histories
}

func newScheduleTable() scheduleTable {
	return scheduleTable{
		records:        ordered.NewMap[string, *Schedule](),
		byPlanTime:     newDueNames(),
		unfinishedRuns: make(map[string]*index.IDSet),
		heldRuns:       make(map[string]*index.IDSet),
	}
}

// indexPlanTime updates byPlanTime when s replaces old. Either may be nil.
func (x *scheduleTable) indexPlanTime(old, s *Schedule) {
	if old != nil && old.planAt() != 0 {
		x.byPlanTime.Delete(dueName{at: old.planAt(), name: old.Name})
	}
	if s != nil && s.planAt() != 0 {
		x.byPlanTime.Set(dueName{at: s.planAt(), name: s.Name})
	}
}

// indexTask updates unfinishedRuns and heldRuns when a schedule's task changes from old to t.
func (x *scheduleTable) indexTask(old, t *Task) {
	if name := t.Schedule(); name != "" {
		indexRun(x.unfinishedRuns, name, t.ID, old != &record.Absent && !old.State.Terminal(), !t.State.Terminal())
		indexRun(x.heldRuns, name, t.ID, old.IsBlocked(), t.IsBlocked())
	}
}

// eraseRunErrors removes the errors of the selected tasks from a schedule's history, and returns
// the stored schedule.
func (x *scheduleTable) eraseRunErrors(old *Schedule, selected func(task uint64) bool) *Schedule {
	mustErase := func(r Run) bool { return r.Error != "" && selected(r.Task) }
	if !mustErase(old.LastRun) && !slices.ContainsFunc(old.History, mustErase) {
		return old
	}
	s := *old
	s.History = slices.Clone(s.History)
	for i, r := range s.History {
		if mustErase(r) {
			s.History[i].Error = ""
		}
	}
	if mustErase(s.LastRun) {
		s.LastRun.Error = ""
	}
	x.records.Set(s.Name, &s) // this affects no index
	return &s
}

// ownerTokens returns the set of access tokens that own a schedule, keyed by Token.Number.
func (x *scheduleTable) ownerTokens() map[uint64]bool {
	owners := make(map[uint64]bool)
	for _, s := range x.records.Values() {
		owners[s.Maker] = true
	}
	return owners
}
