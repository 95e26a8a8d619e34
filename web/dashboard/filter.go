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

// filterField is a field of a list's filter. Its name is a parameter of the page's address.
type filterField struct {
	Name, Label string
	Hint        string   // what it may look like
	Values      []string // as they were typed; several where a task may have several
	Fault       string   // why the API does not take it
	List        string   // of the names that the browser offers; "" for none
	Numeric     bool
}

// Value is that of a field with one.
func (f filterField) Value() string {
	if len(f.Values) == 0 {
		return ""
	}
	return f.Values[0]
}

// Places are the values and an empty one, for the next.
func (f filterField) Places() []string { return append(slices.Clone(f.Values), "") }

// taskFilter is the filter of the list of tasks: a field for each term of the API's filter.
type taskFilter struct {
	States []string
	Main   []*filterField // that most people need
	More   []*filterField
	Fault  string // of the states
}

// taskStates are those of a task, in the order of its life.
var taskStates = []string{"SCHEDULED", "READY", "RUNNING", "STOPPING", "SUCCEEDED", "DEAD", "CANCELLED"}

// parseTaskFilter reads the filter in a page's address.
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
			{Name: "waits_for", Label: "Waiting for", List: "waits", Hint: "a signal, sleep or call"},
			{Name: "unique", Label: "Unique key"},
			{Name: "archived", Label: "Archived", List: "switch", Hint: "true or false"},
			{Name: "first", Label: "Ids from", Numeric: true},
			{Name: "last", Label: "to", Numeric: true},
		},
	}
	for _, list := range q["state"] {
		for state := range strings.SplitSeq(list, ",") {
			if state = strings.ToUpper(strings.TrimSpace(state)); state != "" && !slices.Contains(f.States, state) {
				f.States = append(f.States, state)
			}
		}
	}
	for field := range f.fields {
		for _, v := range q[field.Name] {
			if v = strings.TrimSpace(v); v != "" && (len(field.Values) == 0 || field.Name == "label") {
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

// value is that of a field with one.
func (f *taskFilter) value(name string) string {
	for field := range f.fields {
		if field.Name == name {
			return field.Value()
		}
	}
	return ""
}

// onlyArchived reports whether the filter leaves out the tasks that retention still keeps.
func (f *taskFilter) onlyArchived() bool {
	only, _ := quantity.ParseBool(f.value("archived")) // the API explains a bad value
	return only
}

// requiresScan reports whether the filter has a term that no index covers.
func (f *taskFilter) requiresScan() bool {
	return f.value("text") != "" || f.value("unique") != "" || f.onlyArchived()
}

// Narrow reports whether a field that is hidden at first is in use.
func (f *taskFilter) Narrow() bool {
	return len(f.States) > 1 || slices.ContainsFunc(f.More, func(x *filterField) bool { return len(x.Values) > 0 })
}

// Has reports whether a state is asked for.
func (f *taskFilter) Has(state string) bool { return slices.Contains(f.States, state) }

// String is the filter as the API reads it.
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

// term is a value as a term of the API's filter.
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

// parseLabel reads KEY=VALUE. A key that has an equals sign itself is in quotes.
func parseLabel(s string) (key, value string) {
	if q, err := strconv.QuotedPrefix(s); err == nil && strings.HasPrefix(s[len(q):], "=") && q[0] == '"' {
		key, _ = strconv.Unquote(q) // QuotedPrefix has read it
		return key, s[len(q)+1:]
	}
	key, value, _ = strings.Cut(s, "=")
	return strings.TrimSpace(key), strings.TrimSpace(value)
}

// formatLabel is a label as parseLabel reads it.
func formatLabel(key, value string) string {
	if strings.ContainsAny(key, `="`) || strings.TrimSpace(key) != key {
		key = strconv.Quote(key)
	}
	return key + "=" + value
}

// query is the filter as the page's address has it.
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

// toStateFilter is the filter as the table reads it. The API has accepted its terms.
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
	case "waits_for":
		out.WaitsFor = v
	case "first":
		out.First = id
	case "last":
		out.Last = id
	}
}
