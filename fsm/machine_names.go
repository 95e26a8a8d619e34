package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// These are the names of enum values, as log lines, events and commands print them.
var (
	trimReasonNames = [...]string{"age", "count", "bytes", "deleted"}

	eventNames = [...]string{
		"", "submitted", "assigned", "ready", "scheduled", "stopping", "finished", "void",
		"session_opened", "session_closed", "queue_changed", "member_changed", "trimmed", "queue_opened", "batch_finished",
		"schedule_changed",
		"worker_changed", "push_changed", "report_refused", "batch_accepted", "batch_cancelled", "sweep_started", "dead_retried", "level_raised",
		"queue_removed", "lock_changed", "token_set", "token_removed", "token_expired",
		"step_recorded", "replaced", "updated", "session_awaited", "issuer_set", "issuer_removed", "archived_deleted",
		"schedule_dormant", "schedule_woken", "schedule_expired",
	}
)

// String returns the event kind's name, as in "assigned".
func (k EventKind) String() string { return base.EnumName(eventNames[:], int(k)) }

// String returns the reason's name, as in "count".
func (r TrimReason) String() string { return base.EnumName(trimReasonNames[:], int(r)) }
