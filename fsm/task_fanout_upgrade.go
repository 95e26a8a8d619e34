package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// This file upgrades fan-outs (groups of child tasks with a concurrency limit) to feature level 5.
// Below that level, only the workflow stores a fan-out's limit. From that level on, each child task
// stores it too.
//
// When the cluster reaches feature level 5, ticks copy the limits to the children, newest workflow
// first. Each log entry handles a bounded number of records (S36). Until a fan-out is upgraded, its
// blocked children stay blocked. A workflow that starts or retries children in the meantime is
// upgraded at that moment.

// startFanOutUpgrade starts to copy concurrency limits from workflows to their child tasks, as
// feature level 5 requires. Every child task that can still run is protected from retention
// (pinned). If no task is protected, there is therefore nothing to upgrade.
func (m *Machine) startFanOutUpgrade() {
	if len(m.retention.pinnedTasks) > 0 {
		m.childTasks.nextTaskIDToUpgrade = m.lastTaskID
		m.continueFanOutUpgrade()
	}
}

// continueFanOutUpgrade continues to copy concurrency limits from workflows to their child tasks,
// within the log entry's work budget.
func (m *Machine) continueFanOutUpgrade() {
	if m.childTasks.nextTaskIDToUpgrade == 0 {
		return
	}
	states := []uint32{uint32(Scheduled), uint32(Ready), uint32(Running), uint32(Stopping), uint32(Dead), uint32(Cancelled)}
	s := m.buildQuery(&fsmpb.TaskFilter{States: states, Last: m.childTasks.nextTaskIDToUpgrade})
	for id := range s.Descending {
		if m.workBudget <= 0 {
			return
		}
		m.workBudget--
		if t := m.tasks.Head(id); t != nil {
			m.copyLimitsToChildren(t)
		}
		m.childTasks.nextTaskIDToUpgrade = id - 1
	}
	m.childTasks.nextTaskIDToUpgrade = 0
}

// copyLimitsToChildren copies the concurrency limits that a workflow stores for its groups into
// each of its child tasks that can still run. It does nothing if the upgrade to feature level 5 has
// already processed the workflow.
func (m *Machine) copyLimitsToChildren(caller *Task) {
	if caller.ID > m.childTasks.nextTaskIDToUpgrade {
		return
	}
	m.workBudget -= caller.Steps().Len() / itemsScannedPerBudgetUnit
	calls := slices.Clone(caller.Steps().Calls)
	for _, d := range caller.Steps().Done {
		if d.Ends != nil && d.Error != "" && d.Fence == 0 {
			calls = append(calls, d.Ends)
		}
	}
	for _, w := range slices.DeleteFunc(calls, func(w *Wait) bool { return w.Limit == 0 }) {
		if old, ok := m.tasks.Get(w.Task); ok && old.Extras.FanOut == nil {
			t := *old
			t.EditExtras().FanOut = record.NewFanOut(w.Group, w.Limit)
			m.put(m.queueStates[t.Queue], old, &t)
		}
	}
}
