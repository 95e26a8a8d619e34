package model

import (
	"slices"
	"strings"
)

// This file models how a manual retry reaches compensations that have failed, from feature level 8 on
// (docs/reference/workflows.md).

// blocksCompensation reports whether the named step has only failed, and is either a compensation or listed in a
// failure of a compensation that has not succeeded since.
func (t *Task) blocksCompensation(name string) bool {
	isFailing := t.failingSteps()
	return isFailing[name] && slices.ContainsFunc(t.steps, func(s step) bool {
		isCompensation := s.kind == stepKindFailedTry && strings.HasPrefix(s.result+"\x00", "compensation\x00")
		listed := strings.Split(s.result, "\x00")[1:]
		if end := slices.Index(listed, ""); end >= 0 { // the steps after an empty name keep their failures
			listed = listed[:end]
		}
		return isCompensation && isFailing[s.name] && (s.name == name || slices.Contains(listed, name))
	})
}

// failingSteps tells for each step whether its last try has failed.
func (t *Task) failingSteps() map[string]bool {
	isFailing := make(map[string]bool)
	for _, s := range t.steps {
		if s.kind == stepKindResult || s.kind == stepKindFailedTry {
			isFailing[s.name] = s.kind == stepKindFailedTry
		}
	}
	return isFailing
}

// forgetFailures drops the tries of the named step if its last try has failed.
func (t *Task) forgetFailures(name string) {
	if t.failingSteps()[name] {
		t.steps = slices.DeleteFunc(slices.Clone(t.steps), func(s step) bool {
			return s.name == name && (s.kind == stepKindFailedTry || s.kind == stepKindRetryDelay)
		})
	}
}

// diedInSaga reports whether t is DEAD inside a saga, for a reason other than a kill.
func (t *Task) diedInSaga() bool { return t.State == Dead && t.AfterKill == "" && t.Saga != "" }

// revisitFailedChildren schedules finishUndoing for the finished children that t has done without.
func (m *Machine) revisitFailedChildren(t *Task) {
	var children []uint64
	for _, s := range t.steps {
		if s.kind == stepKindCall && s.error != "" {
			children = append(children, s.task)
		}
	}
	if t.Terminal() {
		for _, w := range t.calls() {
			children = append(children, w.task)
		}
	}
	for _, id := range children {
		if child := m.tasks[id]; m.level >= 8 && child != nil && child.Terminal() {
			m.scheduleReconcile(id, t.ID)
		}
	}
}

// finishUndoing lets a child compensate that has died inside a saga, or else looks for such a task among its own children.
func (m *Machine) finishUndoing(t *Task) {
	if t.diedInSaga() {
		if m.reviveForCompensation(t) {
			m.cancelOne(t.ID, "caller")
		}
	} else if t.Terminal() && t.State != Succeeded {
		m.revisitFailedChildren(t)
	}
}
