package leader

import "github.com/taskraft/taskraft/fsm"

// The statistics and the metrics of kinds use the functions in this file, so that both count each
// attempt's start and end once.

// QueueWait returns how long the attempt of a TaskAssigned event has waited for a worker, in
// nanoseconds. It returns false if the attempt is a restored one, or resumes a suspended workflow.
func QueueWait(ev *fsm.Event) (wait int64, ok bool) {
	if ev.Cause != fsm.CauseNone {
		return 0, false
	}
	t := ev.Task
	readyAt := t.EligibleAt
	if n := len(t.Ended); n > 0 {
		if WasSuspended(t) {
			return 0, false
		}
		// A task that was released or lost keeps its EligibleAt, but has not waited while it ran.
		readyAt = max(readyAt, t.Ended[n-1].At)
	}
	return max(t.StartedAt-readyAt, 0), true
}

// EndedAttempt returns the attempt that has ended permanently with an event, or nil. The event must
// be TaskReady, TaskScheduled, TaskFinished or AttemptVoid.
//
// An attempt that was lost with its session can still be resumed or completed by its worker. It is
// therefore returned only when the worker reports its outcome, or when it becomes invalid.
func EndedAttempt(ev *fsm.Event) *fsm.EndedAttempt {
	if ev.Fence == 0 || len(ev.Task.Ended) == 0 {
		return nil
	}
	last := &ev.Task.Ended[len(ev.Task.Ended)-1]
	var ended bool
	switch {
	case ev.Kind == fsm.AttemptVoid: // an attempt that was not lost earlier has another event too
		ended = ev.Task.Redeemable
	case last.Verb != fsm.VerbNone: // the worker has reported the outcome
		ended = true
	default: // an event without a session concerns an attempt that was lost earlier
		ended = ev.Session != 0 && !ev.Task.Redeemable
	}
	if !ended {
		return nil
	}
	return last
}
