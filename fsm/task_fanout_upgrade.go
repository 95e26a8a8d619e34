package fsm

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/record"
)

// Below level 5, only a caller stores the limits of its fan-outs. When the state reaches level 5,
// ticks copy the limits to the children, newest caller first (S36). A fan-out releases no held
// child until it is upgraded. A caller that starts or resumes children in the meantime is upgraded
// first.

// startFanOutUpgrade starts the upgrade. Callers pin all children that can still run, so there is
// nothing to upgrade if no task is pinned.
func (m *Machine) startFanOutUpgrade() {
	if len(m.retention.pinnedTasks) > 0 {
		m.childTasks.upgradeCursor = m.lastTask
		m.continueFanOutUpgrade()
	}
}

// continueFanOutUpgrade continues the upgrade within the entry's budget.
func (m *Machine) continueFanOutUpgrade() {
	if m.childTasks.upgradeCursor == 0 {
		return
	}
	states := []uint32{uint32(Scheduled), uint32(Ready), uint32(Running), uint32(Stopping), uint32(Dead), uint32(Cancelled)}
	s := m.buildQuery(&fsmpb.TaskFilter{States: states, Last: m.childTasks.upgradeCursor})
	for id := range s.Descending {
		if m.budget <= 0 {
			return
		}
		m.budget--
		if t := m.tasks.Head(id); t != nil {
			m.copyLimitsToChildren(t)
		}
		m.childTasks.upgradeCursor = id - 1
	}
	m.childTasks.upgradeCursor = 0
}

// copyLimitsToChildren gives each child that can still run the limit of its call, unless the caller
// is already upgraded.
func (m *Machine) copyLimitsToChildren(caller *Task) {
	if caller.ID > m.childTasks.upgradeCursor {
		return
	}
	m.budget -= caller.Steps().Len() / partsPerTransition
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
