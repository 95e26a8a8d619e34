package client

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// TaskFilter selects tasks. An unset field matches all tasks. Pass its String to [Client.List],
// [Client.ListPage] or [Client.CancelAll].
type TaskFilter struct {
	States []string // any of these states, such as READY
	Queue  string
	Kind   string
	Labels map[string]string // the task must have all of these labels
	Batch  uint64
	Worker string // the worker that is running the task, or ran it last
	// Error is the id of a group of DEAD tasks whose errors have the same cause. See
	// [Client.DeadGroups]. With the ScheduledFor "retry", it selects the tasks that wait for a
	// retry after such an error instead.
	Error string

	WaitsFor string // the name of the signal, sleep or call that the task is suspended on

	Since, Until time.Time // submitted at or after Since, and before Until

	// Text must occur in the payload, the result, an error or a key. The match is case-insensitive,
	// and encrypted data is not searched. A search by Text or UniqueKey reads every task that the
	// other fields match, so set some of those too.
	Text      string
	UniqueKey string // matches finished tasks too
	RequestID string // matches the tasks that were created with this request id
	Archived  *bool  // true: only archived tasks; false: no archived tasks; nil: both

	// ScheduledFor selects SCHEDULED tasks by the reason why they wait: "delay", "retry", "snooze",
	// "parents" or "workflow".
	ScheduledFor string
}

// String returns the filter as space-separated terms.
func (f TaskFilter) String() string {
	var terms []string
	add := func(name, value string) {
		if value != "" {
			terms = append(terms, name+quoteIfNeeded(value))
		}
	}
	add("state=", strings.Join(f.States, ","))
	add("queue=", f.Queue)
	add("kind=", f.Kind)
	for _, key := range slices.Sorted(maps.Keys(f.Labels)) {
		terms = append(terms, "label."+quoteIfNeeded(key)+"="+quoteIfNeeded(f.Labels[key]))
	}
	if f.Batch != 0 {
		add("batch=", strconv.FormatUint(f.Batch, 10))
	}
	add("worker=", f.Worker)
	add("waits_for=", f.WaitsFor)
	add("scheduled_for=", f.ScheduledFor)
	add("error=", f.Error)
	add("text=", f.Text)
	add("unique=", f.UniqueKey)
	add("request_id=", f.RequestID)
	if f.Archived != nil {
		add("archived=", strconv.FormatBool(*f.Archived))
	}
	if !f.Since.IsZero() {
		add("time>=", f.Since.UTC().Format(time.RFC3339Nano))
	}
	if !f.Until.IsZero() {
		add("time<", f.Until.UTC().Format(time.RFC3339Nano))
	}
	return strings.Join(terms, " ")
}

// quoteIfNeeded formats s as a value in a filter term. It quotes s if s contains a space, a
// quotation mark, an equals sign, or a character that is not printable ASCII.
func quoteIfNeeded(s string) string {
	for _, r := range s {
		if r <= ' ' || r == '"' || r == '\'' || r == '=' || r >= 0x7f {
			return strconv.Quote(s)
		}
	}
	return s
}
