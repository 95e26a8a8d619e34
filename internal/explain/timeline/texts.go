package timeline

// LeaderChanged is the type of an event that EventReader synthesizes at the start of a term. Member
// names the leader, which may be the same master as before.
const LeaderChanged = "led"

// finishTexts maps the type of each event that finishes a task to its description.
var finishTexts = map[string]string{"completed": "succeeded", "dead": "dead", "cancelled": "cancelled", "expired": "cancelled"}

// stopTexts maps each cause of a "stopping" event to its description.
var stopTexts = map[string]string{"timed_out": "it ran longer than its timeout", "cancelled": "it is cancelled"}

// reasonTexts describes the values of Task.reason that the masters set. Any other value was written
// by a user.
var reasonTexts = map[string]string{
	"":                 "",
	"permanent":        "its handler reported a permanent error",
	"max_attempts":     "no attempts are left",
	"timed_out":        "no attempts are left",
	"poison":           "too many workers crashed while running it",
	"expired":          "it had not started in time",
	"cancelled":        "",
	"purged":           "the queue was purged",
	"parent":           "a dependency did not succeed",
	"overlapped":       "its schedule fired again",
	"caller":           "the task that called it has finished, or no longer waits for it",
	"no_targets":       "no worker matched",
	"too_few_targets":  "too few workers matched",
	"not_acknowledged": "too few workers acknowledged it",
	"deadline":         "its deadline passed",
	"gone":             "its worker did not come back in time",
}

// ReasonText describes a value of Task.reason that the masters set. It returns "" for any other
// value.
func ReasonText(reason string) string { return reasonTexts[reason] }

// rejectionTexts explains why a worker's late result was rejected. It is keyed by Event.outcome.
var rejectionTexts = map[string]string{
	"STALE_TIMED_OUT":  "its attempt had expired",
	"STALE_REASSIGNED": "another attempt had the task",
	"ALREADY_TERMINAL": "another attempt had finished the task",
	"TASK_CANCELLED":   "the task was cancelled",
	"CONFLICT":         "another report was recorded before",
}

// RejectionText explains why a late result was rejected, for an outcome such as "STALE_REASSIGNED".
// It returns "" for an unknown outcome.
func RejectionText(outcome string) string { return rejectionTexts[outcome] }

// causeTexts describes the causes with which an attempt can finish.
var causeTexts = map[string]string{
	"completed":  "completed",
	"failed":     "failed",
	"snoozed":    "snoozed",
	"released":   "released",
	"timed_out":  "timed out",
	"expired":    "worker lost",
	"taken_over": "worker restarted",
	"closed":     "worker left",
	"cancelled":  "cancelled",
	"removed":    "worker removed",
	"cannot_run": "worker cannot run it",
	"unwell":     "worker unhealthy",
	"left":       "worker left",
	"revoked":    "worker's token revoked",
	"parked":     "suspended",
}

// Outcome describes how an attempt finished, or returns "running". It returns "" if the part is not
// an attempt.
func (p *Part) Outcome() string {
	switch {
	case p.Kind != Run:
		return ""
	case p.Open:
		return "running"
	case causeTexts[p.Cause] == "":
		return p.Cause
	}
	return causeTexts[p.Cause]
}
