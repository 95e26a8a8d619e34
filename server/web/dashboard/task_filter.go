package dashboard

import (
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// filterField is a field of a list's filter. Its Name is a parameter of the page's URL.
type filterField struct {
	Name, Label string
	Hint        string   // example input
	Values      []string // as typed; only labels can have several
	Fault       string   // the validation error, if any
	// List selects the field's suggestions in autocompleteLists. It is "" if the field has none.
	List    string
	Numeric bool
}

// Value returns the field's first value, or "".
func (f filterField) Value() string {
	if len(f.Values) == 0 {
		return ""
	}
	return f.Values[0]
}

// Places returns the contents of the field's input boxes: its values, and an empty box for another
// value.
func (f filterField) Places() []string { return append(slices.Clone(f.Values), "") }

// taskFilter is the filter of the task list. It has a field for each term of the API's filter.
type taskFilter struct {
	States []string
	// Main has the fields that are always visible. The fields in More are in the collapsed section
	// "More filters".
	Main  []*filterField
	More  []*filterField
	Fault string // the validation error of States
}

// taskStates lists the states of a task in lifecycle order.
var taskStates = []string{"SCHEDULED", "READY", "RUNNING", "STOPPING", "SUCCEEDED", "DEAD", "CANCELLED"}

// parseTaskFilter parses the filter in a page's URL.
func parseTaskFilter(q url.Values) *taskFilter {
	f := &taskFilter{
		Main: []*filterField{
			{Name: "text", Label: "Text", Hint: "in payload or error"},
			{Name: "queue", Label: "Queue", List: "queues"},
			{Name: "kind", Label: "Kind", List: "kinds"},
			{Name: "worker", Label: "Worker", List: "workers"},
			{Name: "label", Label: "Label", List: "labels", Hint: "tenant=7"},
		},
		More: []*filterField{
			{Name: "since", Label: "Submitted since", List: "times", Hint: "90m, 2026-01-31T09:00"},
			{Name: "until", Label: "and before", List: "times", Hint: "15m"},
			{Name: "batch", Label: "Batch", List: "batches", Numeric: true},
			{Name: "error", Label: "Error group", List: "errors"},
			{Name: "scheduled_for", Label: "Scheduled for", List: "reasons", Hint: "retry"},
			{Name: "waits_for", Label: "Waiting for", List: "waits", Hint: "a signal, sleep or call"},
			{Name: "unique", Label: "Unique key"},
			{Name: "archived", Label: "Archived", List: "switch", Hint: "true or false"},
			{Name: "first", Label: "Ids from", Numeric: true},
			{Name: "last", Label: "to", Numeric: true},
		},
	}
	for _, list := range q["state"] {
		for state := range strings.SplitSeq(list, ",") {
			state = strings.ToUpper(strings.TrimSpace(state))
			if state != "" && !slices.Contains(f.States, state) {
				f.States = append(f.States, state)
			}
		}
	}
	for field := range f.fields {
		for _, v := range q[field.Name] {
			v = strings.TrimSpace(v)
			if v != "" && (len(field.Values) == 0 || field.Name == "label") {
				field.Values = append(field.Values, v)
			}
		}
	}
	return f
}

func (f *taskFilter) fields(yield func(*filterField) bool) {
	for _, field := range slices.Concat(f.Main, f.More) {
		if !yield(field) {
			return
		}
	}
}

// value returns the first value of the named field, or "".
func (f *taskFilter) value(name string) string {
	for field := range f.fields {
		if field.Name == name {
			return field.Value()
		}
	}
	return ""
}

// onlyArchived reports whether the filter selects only archived tasks.
func (f *taskFilter) onlyArchived() bool {
	only, _ := quantity.ParseBool(f.value("archived")) // an invalid value counts as false, and the API rejects it later
	return only
}

// requiresScan reports whether the filter has a term that no index covers.
func (f *taskFilter) requiresScan() bool {
	return f.value("text") != "" || f.value("unique") != "" || f.onlyArchived()
}

// Narrow reports whether the page must expand the section "More filters", because the filter uses
// one of its fields or selects several states. The field scheduled_for does not count, because tabs
// show its value.
func (f *taskFilter) Narrow() bool {
	return len(f.States) > 1 || slices.ContainsFunc(f.More, func(x *filterField) bool {
		return len(x.Values) > 0 && (x.Name != "scheduled_for" || x.Fault != "")
	})
}

// Has reports whether the filter selects a state.
func (f *taskFilter) Has(state string) bool { return slices.Contains(f.States, state) }

// String returns the filter in the API's syntax.
func (f *taskFilter) String() string {
	var terms []string
	if len(f.States) > 0 {
		terms = append(terms, stateTerm(f.States))
	}
	for field := range f.fields {
		for _, v := range field.Values {
			terms = append(terms, field.term(v))
		}
	}
	return strings.Join(terms, " ")
}

func stateTerm(states []string) string { return "state=" + strconv.Quote(strings.Join(states, ",")) }

// term formats a value of the field as a term of the API's filter.
func (f *filterField) term(value string) string {
	switch f.Name {
	case "first":
		return "id>=" + strconv.Quote(value)
	case "last":
		return "id<=" + strconv.Quote(value)
	case "label":
		key, value := parseLabel(value)
		return "label." + strconv.Quote(key) + "=" + strconv.Quote(value)
	}
	return f.Name + "=" + strconv.Quote(value)
}

// parseLabel parses KEY=VALUE. A key that contains an equals sign must be quoted.
func parseLabel(s string) (key, value string) {
	if q, err := strconv.QuotedPrefix(s); err == nil && strings.HasPrefix(s[len(q):], "=") && q[0] == '"' {
		key, _ = strconv.Unquote(q) // QuotedPrefix has validated it
		return key, s[len(q)+1:]
	}
	key, value, _ = strings.Cut(s, "=")
	return strings.TrimSpace(key), strings.TrimSpace(value)
}

// formatLabel is the inverse of parseLabel.
func formatLabel(key, value string) string {
	if strings.ContainsAny(key, `="`) || strings.TrimSpace(key) != key {
		key = strconv.Quote(key)
	}
	return key + "=" + value
}

// query returns the filter as URL parameters.
func (f *taskFilter) query() url.Values {
	q := url.Values{}
	if len(f.States) > 0 {
		q.Set("state", strings.Join(f.States, ","))
	}
	for field := range f.fields {
		if len(field.Values) > 0 {
			q[field.Name] = field.Values
		}
	}
	return q
}

// toStateFilter converts the filter to the state machine's form. The API must already have
// validated its terms.
func (f *taskFilter) toStateFilter(now time.Time) *fsmpb.TaskFilter {
	out := new(fsmpb.TaskFilter)
	for _, s := range f.States {
		out.States = append(out.States, uint32(taskraftv1.TaskState_value[s]))
	}
	for field := range f.fields {
		for _, v := range field.Values {
			field.add(out, v, now)
		}
	}
	return out
}

func (f *filterField) add(out *fsmpb.TaskFilter, v string, now time.Time) {
	id, _ := strconv.ParseUint(v, 10, 64)
	at, _ := quantity.ParseTimeOrAgo(v, now, time.UTC)
	switch f.Name {
	case "queue":
		out.Queue = v
	case "kind":
		out.Kind = v
	case "worker":
		out.Worker = v
	case "label":
		key, value := parseLabel(v)
		out.Labels = append(out.Labels, &fsmpb.Label{Key: key, Value: value})
	case "since":
		out.Since = at.UnixNano()
	case "until":
		out.Until = at.UnixNano()
	case "batch":
		out.Batch = id
	case "error":
		out.Group, _ = strconv.ParseUint(v, 16, 64)
	case "scheduled_for":
		out.ScheduledFor = scheduledForNumber(v)
	case "waits_for":
		out.WaitsFor = v
	case "first":
		out.First = id
	case "last":
		out.Last = id
	}
}
