package dashboard

import (
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// snoozeMessage returns the message with which a handler has snoozed a task, or "". The API has
// that message in the field error, although a snooze is no failure.
func snoozeMessage(t *taskraftv1.Task) string {
	// These states can have an error that no finished attempt has, such as a timeout.
	if t.GetState() == taskraftv1.TaskState_STOPPING || t.GetState() == taskraftv1.TaskState_DEAD {
		return ""
	}
	for _, a := range slices.Backward(t.GetEnded()) {
		switch {
		case a.GetCause() == "snoozed":
			return t.GetError()
		case a.GetError() != "" || a.GetCause() == "timed_out":
			return ""
		}
	}
	return ""
}

// failureText returns a task's error, unless that is the message of a snooze.
func failureText(t *taskraftv1.Task) string {
	if snoozeMessage(t) != "" {
		return ""
	}
	return t.GetError()
}
