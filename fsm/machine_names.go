package fsm

import "github.com/taskraft/taskraft/fsm/internal/base"

// The words of the closed sets, as every log line, event and command prints them.
var (
	stateNames = [...]string{"", "SCHEDULED", "READY", "RUNNING", "STOPPING", "SUCCEEDED", "DEAD", "CANCELLED"}

	outcomeNames = [...]string{
		"NONE", "ACCEPTED", "DUPLICATE", "CONFLICT", "STALE_TIMED_OUT", "STALE_REASSIGNED",
		"ALREADY_TERMINAL", "TASK_CANCELLED", "FORGOTTEN", "UNKNOWN_TASK",
		"EXISTING", "REQUEST_ID_CONFLICT", "REQUEST_IDS_FULL", "QUEUES_FULL", "CALL_FORGOTTEN", "CALLS_FULL",
		"NO_SESSION", "WORKER_ID_IN_USE", "BOOT_REPLACED", "NOT_TERMINAL", "NO_QUEUE", "LEVEL_REFUSED",
		"NO_PARENT", "DEPENDENCY_CYCLE", "NO_BATCH", "BATCH_FULL", "BATCHES_FULL", "STAGING_FULL", "RETRIES_FULL",
		"NO_SCHEDULE", "SCHEDULE_EXISTS", "SCHEDULES_FULL", "SCHEDULE_BUSY", "FIRE_STALE", "FIRE_REFUSED",
		"QUEUE_FULL", "UNIQUE_KEY_TAKEN", "TASK_AWAITED", "BATCH_UNFINISHED", "SWEEPS_FULL", "NO_SWEEP",
		"NO_WORKER", "WORKER_BUSY", "PUSHES_FULL", "QUEUE_IN_USE", "PARENT_FAILED",
		"TOKEN_CHANGED", "KEY_TAKEN", "OTHER_TOKEN", "NO_TOKEN", "TOKEN_EXISTS", "TOKENS_FULL",
		"STEPS_FULL", "NO_HANDLER", "NOT_WAITING", "REPLACED", "TOO_LATE", "AGEING_SHARED", "WEIGHTS_FULL",
		"CALL_REUSED", "NOT_PERMITTED", "NO_STEP", "ABANDONED",
		"OUTDATED", "NOT_CHANGEABLE", "ORDERED_PER_KEY",
		"DEFERRED", "CALLBACK_QUEUE_FULL", "UNTRUSTED_STEPS", "UNTRUSTED_SIGNAL", "BACKLOG_TOO_LARGE", "SIGNAL_PENDING",
		"NO_ISSUER", "ISSUER_CHANGED", "ISSUERS_FULL", "NO_BLOB", "BLOBS_FULL",
	}

	causeNames = [...]string{
		"", "completed", "failed", "snoozed", "released", "timed_out",
		"expired", "taken_over", "closed", "cancelled", "removed",
		"cannot_run", "unwell", "left", "revoked", "parked",
	}

	trimReasonNames = [...]string{"age", "count", "bytes", "deleted"}

	holdReasonNames = [...]string{"", "paused", "concurrency", "rate", "key_concurrency", "key_rate", "queue_full", "disk_low", "memory_low", "token_rate"}

	eventNames = [...]string{
		"", "submitted", "assigned", "ready", "scheduled", "stopping", "finished", "void",
		"session_opened", "session_closed", "queue_changed", "member_changed", "trimmed", "queue_opened", "batch_finished",
		"schedule_changed",
		"worker_changed", "push_changed", "report_refused", "batch_accepted", "batch_cancelled", "sweep_started", "dead_retried", "level_raised",
		"queue_removed", "lock_changed", "token_set", "token_removed", "token_expired",
		"step_recorded", "replaced", "updated", "session_awaited", "issuer_set", "issuer_removed",
	}
)

// String returns the state's name, as in "READY".
func (s State) String() string { return base.EnumName(stateNames[:], int(s)) }

// String returns the outcome's name, as in "STALE_TIMED_OUT".
func (o Outcome) String() string { return base.EnumName(outcomeNames[:], int(o)) }

// String returns the cause's name, as in "timed_out"; CauseNone is empty.
func (c Cause) String() string { return base.EnumName(causeNames[:], int(c)) }

// String returns the event kind's name, as in "assigned".
func (k EventKind) String() string { return base.EnumName(eventNames[:], int(k)) }

// String returns the reason's name, as in "rate"; NotHeld is empty.
func (h HoldReason) String() string { return base.EnumName(holdReasonNames[:], int(h)) }

// String returns the reason's name, as in "count".
func (r TrimReason) String() string { return base.EnumName(trimReasonNames[:], int(r)) }
