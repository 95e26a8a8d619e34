package model

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// This file models the child tasks that a saga awaits before it compensates.

// outlivesSaga reports whether the active child t goes on after its saga has given it up.
func (t *Task) outlivesSaga() bool {
	return t.isCutOffChild() || (t.isHeld() && t.isChild && t.cancelSignal == "" && t.Saga == "")
}

// keepChildren returns the waits for children that the saga t keeps although its handler cancels them.
func (m *Machine) keepChildren(t *Task, cancelled []*fsmpb.Park) (kept []*wait) {
	for _, p := range cancelled {
		w := t.findWait(stepKey{p.GetKind(), p.GetIndex(), p.GetName()})
		if t.Saga == "" || w == nil || !p.GetLetFinish() {
			continue
		}
		child := m.tasks[w.task]
		if child == nil || child.Terminal() {
			continue
		}
		hasBegun := child.Attempts > 0 || child.CutOff || child.isWorkflow()
		if !child.Spared && hasBegun && child.isChild && child.cancelSignal == "" && !child.isCancelling() {
			m.touch(child)
			child.Spared = true
			m.scheduleReconcile(child.ID, 0)
		}
		if child.Spared {
			kept = append(kept, w)
		}
	}
	return kept
}

// isWanted reports whether the active child t is left alone by its parent.
func (m *Machine) isWanted(t *Task) bool {
	if !m.hasCompensatingParent(t) && !(t.Spared && m.isAwaited(t)) {
		return m.isAwaited(t)
	}
	if t.outlivesSaga() {
		m.touch(t)
		t.Spared = true
	}
	return t.outlivesSaga()
}

// isSparedInBulk reports whether a bulk cancellation counts the active task t, but leaves it to its saga.
func (m *Machine) isSparedInBulk(op *bulkOperation, t *Task) bool {
	isCancellation := op.kind == bulkSweep && op.action == sweepCancel && !op.kills
	return isCancellation && t.outlivesSaga() && (t.Spared || m.hasCompensatingParent(t))
}

// leavesWorkBehind reports whether t is a saga's child that was cancelled with work that nothing undoes.
func (m *Machine) leavesWorkBehind(t *Task) bool {
	hasWork := len(t.calls()) > 0 || slices.ContainsFunc(t.steps, func(s step) bool { return s.kind == stepKindResult || s.kind == stepKindCall })
	return t.State == Cancelled && t.isChild && t.Saga == "" && t.cancelSignal == "" && hasWork && m.isCalledBySaga(t)
}
