package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/index"
	"github.com/taskraft/taskraft/fsm/internal/ordered"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// scheduleTable holds the cron schedules, and indexes the tasks that they have submitted.
type scheduleTable struct {
	records             ordered.Map[string, *Schedule] // by name; immutable
	lastScheduleVersion uint64                         // the latest Schedule.Version that was issued

	// The following indexes are derived from the schedules and their tasks.
	// byLeaderDueTime lists the schedules that are neither paused nor dormant, ordered by the time at
	// which the leader must fire them or compute their next fire time.
	byLeaderDueTime ordered.Set[namedDeadline]
	// ownedNamesByQueue holds the names of each queue's schedules that belong to an application, or await one.
	ownedNamesByQueue map[string]map[string]bool
	// unfinishedIDsBySchedule holds the IDs of each schedule's unfinished tasks.
	unfinishedIDsBySchedule map[string]*index.IDSet
	// blockedIDsBySchedule holds the IDs of each schedule's tasks that wait for an earlier run.
	blockedIDsBySchedule map[string]*index.IDSet

	// finishedRuns lists the tasks that the current command has finished. After the command,
	// Machine.processFinishedRuns adds them to the histories of their schedules.
	finishedRuns []finishedRun
}

func newScheduleTable() scheduleTable {
	return scheduleTable{
		records:                 ordered.NewMap[string, *Schedule](),
		byLeaderDueTime:         newNamedDeadlineSet(),
		ownedNamesByQueue:       make(map[string]map[string]bool),
		unfinishedIDsBySchedule: make(map[string]*index.IDSet),
		blockedIDsBySchedule:    make(map[string]*index.IDSet),
	}
}

// updateLeaderDueTimeIndex updates byLeaderDueTime when s replaces old. Either may be nil.
func (x *scheduleTable) updateLeaderDueTimeIndex(old, s *Schedule) {
	if old != nil && old.leaderDueTime() != 0 {
		x.byLeaderDueTime.Delete(namedDeadline{at: old.leaderDueTime(), name: old.Name})
	}
	if s != nil && s.leaderDueTime() != 0 {
		x.byLeaderDueTime.Set(namedDeadline{at: s.leaderDueTime(), name: s.Name})
	}
}

// updateOwnedIndex updates ownedNamesByQueue when s replaces old. Either may be nil.
func (x *scheduleTable) updateOwnedIndex(old, s *Schedule) {
	oldQueue, queue := old.queueIfOwned(), s.queueIfOwned()
	if oldQueue == queue {
		return
	}
	if oldQueue != "" {
		delete(x.ownedNamesByQueue[oldQueue], old.Name)
		if len(x.ownedNamesByQueue[oldQueue]) == 0 {
			delete(x.ownedNamesByQueue, oldQueue)
		}
	}
	if queue != "" {
		if x.ownedNamesByQueue[queue] == nil {
			x.ownedNamesByQueue[queue] = make(map[string]bool)
		}
		x.ownedNamesByQueue[queue][s.Name] = true
	}
}

// queueIfOwned returns the schedule's queue if it belongs to an application or awaits one, and otherwise "". s may
// be nil.
func (s *Schedule) queueIfOwned() string {
	if s == nil || (s.App == "" && !s.awaitsOwner()) {
		return ""
	}
	return s.queue()
}

// indexTask updates the sets of unfinished and blocked tasks of t's schedule when t replaces old.
// It does nothing for a task without a schedule.
func (x *scheduleTable) indexTask(old, t *Task) {
	if name := t.Schedule(); name != "" {
		updateScheduleTaskSet(x.unfinishedIDsBySchedule, name, t.ID, old != &record.Absent && !old.State.Terminal(), !t.State.Terminal())
		updateScheduleTaskSet(x.blockedIDsBySchedule, name, t.ID, old.IsBlocked(), t.IsBlocked())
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
	x.records.Set(s.Name, &s) // no index depends on the history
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
