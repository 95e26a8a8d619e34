package leader

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
)

// Sample is what one event adds to the metrics, the charts and the statistics by kind. All of them
// count only samples, so they agree on each attempt. A Sample is valid as long as its event.
type Sample struct {
	Task *fsm.Task
	// HasStarted means that an attempt has started after waiting in its queue, for Wait nanoseconds.
	HasStarted bool
	// HasFailed means that Attempt counts as a failure (see failedAttempt).
	HasFailed bool
	// HasFinished means that the task has reached a terminal state.
	HasFinished bool
	Wait        int64
	// Attempt is the attempt that has ended permanently, or nil.
	Attempt *fsm.EndedAttempt
	// Origin is the failed try or child call that has made Attempt fail, or nil.
	Origin *fsm.Step
	// FailedTry is a failed try of a workflow's step, or nil.
	FailedTry *fsm.Step
}

// RunTime returns the duration of s.Attempt, in nanoseconds.
func (s *Sample) RunTime() int64 { return max(s.Attempt.At-s.Attempt.StartedAt, 0) }

// AppendSamples appends a sample for each event that has something to count.
func AppendSamples(samples []Sample, events []fsm.Event) []Sample {
	for i := range events {
		ev := &events[i]
		s := Sample{Task: ev.Task, HasFinished: ev.Kind == fsm.TaskFinished}
		switch ev.Kind {
		case fsm.TaskAssigned:
			s.Wait, s.HasStarted = queueWait(ev)
		case fsm.TaskFinished, fsm.TaskReady, fsm.TaskScheduled, fsm.AttemptVoid:
			s.Attempt = endedAttempt(ev)
		case fsm.StepRecorded:
			s.FailedTry = failedTry(ev)
		}
		if s.Attempt != nil {
			s.HasFailed, s.Origin = failedAttempt(ev.Task, s.Attempt)
		}
		if s.HasStarted || s.HasFinished || s.Attempt != nil || s.FailedTry != nil {
			samples = append(samples, s)
		}
	}
	return samples
}

// wasSuspended reports whether a task has been suspended since it became eligible. A suspended task
// keeps its position in the queue, so the time since EligibleAt then includes sleeps and waits for
// signals, and does not measure queueing.
func wasSuspended(t *fsm.Task) bool {
	return slices.ContainsFunc(t.Ended, func(a fsm.EndedAttempt) bool { return a.Cause == fsm.CauseParked && a.At > t.EligibleAt })
}

// queueWait returns how long the attempt of a TaskAssigned event has waited for a worker, in
// nanoseconds. It returns false if the attempt is a restored one, or resumes a suspended workflow.
func queueWait(ev *fsm.Event) (wait int64, ok bool) {
	if ev.Cause != fsm.CauseNone {
		return 0, false
	}
	t := ev.Task
	readyAt := t.EligibleAt
	if n := len(t.Ended); n > 0 {
		if wasSuspended(t) {
			return 0, false
		}
		// A task that was released or lost keeps its EligibleAt, but has not waited while it ran.
		readyAt = max(readyAt, t.Ended[n-1].At)
	}
	return max(t.StartedAt-readyAt, 0), true
}

// endedAttempt returns the attempt that has ended permanently with an event, or nil. The event must
// be TaskReady, TaskScheduled, TaskFinished or AttemptVoid.
//
// An attempt that was lost with its session can still be resumed or completed by its worker. It is
// therefore returned only when the worker reports its outcome, or when it becomes invalid.
func endedAttempt(ev *fsm.Event) *fsm.EndedAttempt {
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
