package dashboard

import (
	"cmp"

	"github.com/taskraft/taskraft/internal/explain/timeline"
)

// eventLabels has the labels of the event types whose names in the API mean little to an
// application's developer.
var eventLabels = map[string]string{
	"created":          "submitted",
	"assigned":         "started",
	"void":             "attempt abandoned",
	"parked":           "suspended",
	"trimmed":          "removed by retention",
	"refused":          "late result rejected",
	"session_opened":   "worker connected",
	"session_closed":   "worker disconnected",
	"session_expired":  "worker lost",
	"worker_undrained": "worker drain undone",
	"push_added":       "push worker added",
	"push_removed":     "push worker removed",
	"queue_set":        "queue configured",
	"schedule_set":     "schedule saved",
	"sweep_started":    "bulk action started",
	"dead_retried":     "dead tasks retried",
	"member_set":       "master added or changed",
	"member_removed":   "master removed",
	"level_raised":     "new features enabled",
	"locked":           "TLS required",
	"unlocked":         "TLS made optional",
	"token_set":        "token saved",
	"token_removed":    "token revoked",
	"issuer_set":       "identity provider saved",
	"issuer_removed":   "identity provider removed",

	timeline.LeaderChanged: "new leader",
}

// eventLabel returns the label of an event type.
func eventLabel(name string) string { return cmp.Or(eventLabels[name], formatEnumName(name)) }

// holdLabels explains the values of Queue.held_by and Task.upload_held_by.
var holdLabels = map[string]string{
	"handler":          "held by a handler",
	"concurrency":      "at concurrency limit",
	"rate":             "at rate limit",
	"kind_concurrency": "at a kind's concurrency limit",
	"kind_rate":        "at a kind's rate limit",
	"blobs_full":       "storage for large values is full",
	"disk_low":         "cluster is low on disk space",
	"memory_low":       "cluster is low on memory",
}

// holdLabel returns the label of a reason why tasks cannot start or upload.
func holdLabel(reason string) string { return cmp.Or(holdLabels[reason], formatEnumName(reason)) }

// causeLabel describes how an attempt has finished, in the words of a task's timeline.
func causeLabel(cause string) string {
	attempt := timeline.Part{Kind: timeline.Run, Cause: cause}
	return formatEnumName(attempt.Outcome())
}

// reasonLabel explains why a task is dead or cancelled. A user's own reason stays as it is.
func reasonLabel(reason string) string { return cmp.Or(timeline.ReasonText(reason), reason) }

// rejectionLabel explains why a worker's late result was rejected.
func rejectionLabel(outcome string) string {
	return cmp.Or(timeline.RejectionText(outcome), formatEnumName(outcome))
}

// countReachable returns the number of masters that respond.
func countReachable(masters []memberView) (n int) {
	for _, m := range masters {
		if m.Reachable {
			n++
		}
	}
	return n
}
