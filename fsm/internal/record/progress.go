package record

import (
	"slices"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// LastProgress returns the last progress report of t's latest unsuccessful attempt that has
// reported any, or nil. The caller must not modify it.
func (t *Task) LastProgress() *fsmpb.AttemptProgress {
	if t.Extras.IsPlain() {
		return nil
	}
	return t.Extras.LastProgress
}

// KeepsProgressOf reports whether t would store the last progress of the attempt with this fencing
// token. The attempt must have ended, and not by completing, snoozing or suspending the task. The
// progress of a later attempt takes precedence.
func (t *Task) KeepsProgressOf(fence uint64) bool {
	if fence < t.LastProgress().GetFence() {
		return false
	}
	return slices.ContainsFunc(t.Ended, func(e EndedAttempt) bool {
		endedAsPlanned := e.Cause == CauseCompleted || e.Cause == CauseSnoozed || e.Cause == CauseParked
		return e.Fence == fence && !endedAsPlanned
	})
}
