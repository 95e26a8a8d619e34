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
	if (!isWaiting && !diedOfTimeout) || timeout >= tasklimit.MaxTimeout {
		return ""
	}
	return quantity.FormatDuration(min(max(2*timeout, time.Second), tasklimit.MaxTimeout))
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

// ForOverlap returns how to keep a task from running beside itself. It returns nil unless a handler
// was still running when the stop grace of its attempt ended.
func ForOverlap(t *taskraftv1.Task) *Advice {
	didNotStop := func(a *taskraftv1.EndedAttempt) bool { return a.GetCause() == causeTimedOut && a.GetError() != "" }
	if !slices.ContainsFunc(t.GetEnded(), didNotStop) {
		return nil
	}
	return &Advice{
		Text: "A handler kept running after its timeout, so attempts of this task may overlap. " +
			"Raise the timeout, make the handler stop when it is cancelled, or let retries wait for it with a longer stop grace:",
		Command: fmt.Sprintf("taskraft queue set %s --stop-grace 1h", t.GetSpec().GetQueue()),
	}
}
