package scheduled

import "github.com/taskraft/taskraft/rpc/taskraftv1"

// Retry is the name of the reason that a task has while it waits for its next attempt.
const Retry = "retry"

// Reason is one value of Task.scheduled_for.
type Reason struct {
	Name  string // the value in the API, such as "retry"
	Label string // describes tasks with this reason, as in "26 retrying"
	// HasDueTime is true if the wait ends at the task's eligible_time.
	HasDueTime bool
	// Count returns the reason's field of a queue's counts.
	Count func(*taskraftv1.ScheduledCounts) uint64
}

// Reasons lists all reasons, in the order of their numbers in the state machine.
var Reasons = []Reason{
	{"delay", "delayed", true, (*taskraftv1.ScheduledCounts).GetDelay},
	{Retry, "retrying", true, (*taskraftv1.ScheduledCounts).GetRetry},
	{"snooze", "snoozed", true, (*taskraftv1.ScheduledCounts).GetSnooze},
	{"parents", "waiting for other tasks", false, (*taskraftv1.ScheduledCounts).GetParents},
	{"workflow", "suspended", false, (*taskraftv1.ScheduledCounts).GetWorkflow},
}

// Names returns the names of all reasons.
func Names() []string {
	var names []string
	for _, reason := range Reasons {
		names = append(names, reason.Name)
	}
	return names
}

// ReasonOf returns the reason why a task is SCHEDULED, or nil if the task is in another state.
func ReasonOf(t *taskraftv1.Task) *Reason {
	for i := range Reasons {
		if Reasons[i].Name == t.GetScheduledFor() {
			return &Reasons[i]
		}
	}
	return nil
}
