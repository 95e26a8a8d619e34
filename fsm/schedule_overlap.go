package fsm

import (
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/index"
)

// From feature level 4 on, the tasks of a schedule run one at a time, unless its overlap policy is
// OverlapAllow (S30). A task that is created while another one is unfinished is blocked: it has the
// Waiting flag, although it has no parent tasks to wait for. When all unfinished tasks of the
// schedule are blocked, the oldest is unblocked.

// mustWaitForEarlierRuns reports whether a new task of the schedule must wait for the schedule's unfinished
// tasks before it may start. s is nil if the schedule was deleted.
func (m *Machine) mustWaitForEarlierRuns(s *Schedule) bool {
	return s != nil && s.Overlap != OverlapAllow && m.schedules.unfinishedIDsBySchedule[s.Name].Len() > 0 && m.atLevel(feature.ScheduleRuns)
}

// retryMustWaitForOtherRuns reports whether the finished task t, if it is retried, must wait for
// the unfinished tasks of its schedule.
//
// A task with a concurrency key never has to, and is limited only by its key. In an ordered queue,
// the schedule's later tasks wait for the retried task, so it would deadlock if it also waited for
// them.
func (m *Machine) retryMustWaitForOtherRuns(t *Task) bool {
	return t.Schedule() != "" && t.ConcurrencyKey() == "" && m.mustWaitForEarlierRuns(m.Schedule(t.Schedule()))
}

// unblockNextRunOfSchedule unblocks the oldest of a schedule's tasks that wait for an earlier run. It does so if
// all unfinished tasks of the schedule are waiting, or if the policy has changed to OverlapAllow.
// Call it after a task of the schedule has finished.
func (m *Machine) unblockNextRunOfSchedule(name string) {
	held := m.schedules.blockedIDsBySchedule[name]
	if held.Len() == 0 {
		return
	}
	if s := m.Schedule(name); held.Len() == m.schedules.unfinishedIDsBySchedule[name].Len() || (s != nil && s.Overlap == OverlapAllow) {
		t, _ := m.tasks.Get(held.Lowest())
		m.unblockTask(m.queueStates[t.Queue], t)
	}
}

// updateScheduleTaskSet adds a task ID to the named schedule's set, or removes it, if the task's
// membership has changed. It deletes a set that becomes empty.
func updateScheduleTaskSet(idsBySchedule map[string]*index.IDSet, name string, id uint64, wasMember, isMember bool) {
	switch ids := idsBySchedule[name]; {
	case wasMember == isMember:
	case isMember && ids == nil:
		idsBySchedule[name] = new(index.IDSet)
		idsBySchedule[name].Add(id)
	case isMember:
		ids.Add(id)
	default:
		ids.Remove(id)
		if ids.Len() == 0 {
			delete(idsBySchedule, name)
		}
	}
}
