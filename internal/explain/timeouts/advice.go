package timeouts

import (
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const causeTimedOut = "timed_out"

// Advice is a remedy, with the command that applies it.
type Advice struct{ Text, Command string }

// LongerTimeout returns the timeout to suggest for a task whose last attempt has timed out, as a
// user would type it. It returns "" if a longer timeout would not help, or cannot be set.
func LongerTimeout(t *taskraftv1.Task) string {
	ended := t.GetEnded()
	if len(ended) == 0 || ended[len(ended)-1].GetCause() != causeTimedOut || t.GetTargetOf() != nil {
		return ""
	}
	isWaiting := t.GetState() == taskraftv1.TaskState_SCHEDULED || t.GetState() == taskraftv1.TaskState_READY
	diedOfTimeout := t.GetState() == taskraftv1.TaskState_DEAD && t.GetReason() == causeTimedOut
	timeout := t.GetSpec().GetTimeout().AsDuration()
	needed, known := estimateRunTime(t, ended[len(ended)-1])
	if (!isWaiting && !diedOfTimeout) || !known || timeout >= tasklimit.MaxTimeout {
		return ""
	}
	longer := roundUp(max(2*timeout, needed+needed/2))
	return quantity.FormatDuration(min(longer, tasklimit.MaxTimeout))
}

// estimateRunTime estimates how long a timed-out attempt would have needed. known is false if its
// handler seems to hang, so that more time would only occupy a slot for longer.
func estimateRunTime(t *taskraftv1.Task, a *taskraftv1.EndedAttempt) (needed time.Duration, known bool) {
	start := a.GetStartTime().AsTime()
	for _, late := range t.GetSuperseded() {
		if late.GetFence() == a.GetFence() {
			return late.GetTime().AsTime().Sub(start), true
		}
	}
	if p := a.GetProgress(); p.GetFraction() > 0 {
		seconds := p.GetTime().AsTime().Sub(start).Seconds() / p.GetFraction()
		return time.Duration(min(seconds, tasklimit.MaxTimeout.Seconds())) * time.Second, true
	}
	return a.GetEndTime().AsTime().Sub(start), !a.GetNotStopped() && !a.GetStuck()
}

// roundUp rounds a positive duration up to whole hours, minutes or seconds.
func roundUp(d time.Duration) time.Duration {
	unit := time.Second
	switch {
	case d > time.Hour:
		unit = time.Hour
	case d > time.Minute:
		unit = time.Minute
	}
	return (d + unit - 1).Truncate(unit)
}

// ForTimeout returns how to give a task more time, or nil if LongerTimeout has no suggestion.
func ForTimeout(t *taskraftv1.Task) *Advice {
	longer := LongerTimeout(t)
	switch {
	case longer == "":
		return nil
	case t.GetState() == taskraftv1.TaskState_DEAD:
		return &Advice{
			Text:    "The last attempt timed out. If the task needs more time, retry it with a longer timeout:",
			Command: fmt.Sprintf("taskraft task retry %d --timeout %s", t.GetId(), longer),
		}
	}
	return &Advice{
		Text:    "The last attempt timed out. If the task needs more time, give the next attempt a longer timeout:",
		Command: fmt.Sprintf("taskraft task update %d --timeout %s", t.GetId(), longer),
	}
}

// StuckWorkers returns the sorted ids of the workers in which handlers of a task are stuck.
func StuckWorkers(t *taskraftv1.Task) (ids []string) {
	for _, a := range t.GetEnded() {
		if a.GetStuck() {
			ids = append(ids, a.GetWorkerId())
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// ForStuckHandlers returns what to do if handlers of a task are still running after their attempts
// have ended, and otherwise nil.
func ForStuckHandlers(t *taskraftv1.Task) *Advice {
	workers := StuckWorkers(t)
	if len(workers) == 0 {
		return nil
	}
	return &Advice{
		Text: "Earlier attempts of this task are still running, and each occupies a slot. If the handler hangs, a retry takes " +
			"another slot. Give its network calls timeouts, and restart the workers that are stuck:",
		Command: "taskraft worker get " + workers[0],
	}
}

// ForOverlap returns how to keep a task from running beside itself. It returns nil unless an attempt
// of a disconnected worker has overlapped a later one.
func ForOverlap(t *taskraftv1.Task) *Advice {
	if !hasResultOfLostAttempt(t) {
		return nil
	}
	return &Advice{
		Text: "A worker missed its heartbeats but kept running, so attempts of this task have overlapped. " +
			"Raise that worker's TTL, or make workers stop their tasks when they lose contact:",
		Command: fmt.Sprintf("taskraft queue set %s --self-fence", t.GetSpec().GetQueue()),
	}
}

// hasResultOfLostAttempt reports whether an attempt that was lost with its worker's session has
// reported a result after another attempt had started.
func hasResultOfLostAttempt(t *taskraftv1.Task) bool {
	return slices.ContainsFunc(t.GetSuperseded(), func(late *taskraftv1.Superseded) bool {
		i := slices.IndexFunc(t.GetEnded(), func(a *taskraftv1.EndedAttempt) bool { return a.GetFence() == late.GetFence() })
		if i < 0 || t.GetEnded()[i].GetCause() != "expired" {
			return false
		}
		return i < len(t.GetEnded())-1 || t.GetAttempt() != nil
	})
}
