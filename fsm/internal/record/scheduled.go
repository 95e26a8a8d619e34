package record

// ScheduledFor is the reason why a task is in the Scheduled state. It is derived from the task's
// record, and is stored only in the filters of bulk operations.
type ScheduledFor uint8

// The reasons why a task is Scheduled. Their numbers are stored in the log.
const (
	NotScheduled ScheduledFor = iota
	ForDelay                  // the task's start time has not come
	ForRetry                  // the last attempt has failed or timed out
	ForSnooze                 // the handler has postponed the task
	// ForParents means that the task waits for other tasks: its dependencies, the sibling tasks in
	// its fan-out, or the earlier runs of its schedule.
	ForParents
	ForWorkflow // the task is a suspended workflow
)

// ScheduledCounts has a number of tasks for each reason. The element NotScheduled is unused.
type ScheduledCounts [ForWorkflow + 1]int64

var scheduledForNames = [...]string{"", "delay", "retry", "snooze", "parents", "workflow"}

// String returns the reason's name in the API, or "" for NotScheduled.
func (r ScheduledFor) String() string { return scheduledForNames[r] }

// ScheduledFor returns the reason why t is Scheduled, or NotScheduled.
func (t *Task) ScheduledFor() ScheduledFor {
	switch {
	case t.State != Scheduled:
		return NotScheduled
	case t.Steps().Parked:
		return ForWorkflow
	case t.IsBlocked():
		return ForParents
	case t.Attempts == 0 || len(t.Ended) == 0: // a manual retry resets Attempts, but keeps Ended
		return ForDelay
	}
	switch t.Ended[len(t.Ended)-1].Cause {
	case CauseFailed, CauseTimedOut:
		return ForRetry
	case CauseSnoozed:
		return ForSnooze
	default:
		return ForDelay
	}
}
