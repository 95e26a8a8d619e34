package model

import "github.com/taskraft/taskraft/fsm/fsmpb"

// This file models the child tasks that a saga does not interrupt before it compensates.

// letFinish reports whether the active child t goes on although its saga has given it up.
func (m *Machine) letFinish(t *Task) bool {
	if t.isCutOffChild() || (t.isHeld() && t.isChild && t.cancelSignal == "" && t.Saga == "") {
		m.touch(t)
		t.Spared = true
	}
	return t.isCutOffChild() || (t.Spared && t.isHeld())
}

// keepsChild reports whether the saga t goes on waiting for a child although its handler cancels w with p.
func (m *Machine) keepsChild(t *Task, w *wait, p *fsmpb.Park) bool {
	child := m.tasks[w.task]
	return t.Saga != "" && p.GetLetFinish() && child != nil && !child.Terminal() && !child.isCancelling() && m.letFinish(child)
}

// isWanted reports whether the active child t is left alone by its parent.
func (m *Machine) isWanted(t *Task) bool {
	if m.hasCompensatingParent(t) || (t.Spared && m.isAwaited(t)) {
		return m.letFinish(t)
	}
	return m.isAwaited(t)
}
