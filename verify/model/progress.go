package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// saveProgress stores the last progress of attempts that have ended without success.
func (m *Machine) saveProgress(c *fsmpb.SaveProgress) Result {
	for _, p := range c.GetItems() {
		t := m.tasks[p.GetTask()]
		if t == nil || p.GetFence() < t.ProgressFence {
			continue
		}
		for _, a := range t.pastAttempts {
			if a.fence == p.GetFence() && !slices.Contains([]string{"completed", "snoozed", "parked"}, a.cause) {
				m.touch(t)
				t.ProgressFence = a.fence
				t.ProgressDone = p.GetDone()
			}
		}
	}
	return Result{Outcome: "ACCEPTED"}
}
