package dashboard

import (
	"encoding/json"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/problem"
)

// eventPage is one page of events, newest first.
type eventPage struct {
	Fields []*filterField
	Kinds  []eventCategory
	Types  []string
	Type   string // from the URL: the name of a category, or comma-separated types
	Fault  string // the validation error of Type
	Known  autocompleteLists
	Events []*taskraftv1.Event
	First  string // the URL of the first page; "" on that page
	Next   string // the URL of older events, if there may be any
	// SearchedTo is the log index at which the scan timed out, or 0.
	SearchedTo uint64
	Save       downloadLinks

	until time.Time // the value of the field "until", or zero
}

// eventCategory is a named set of event types that users search for together.
type eventCategory struct {
	Name, Text string
	Types      []string
}

var eventCategories = []eventCategory{
	{"trouble", "Trouble", []string{"failed", "timed_out", "dead", "expired", "requeued", "refused", "session_expired"}},
	{"people", "Manual changes", []string{
		"retried", "dead_retried", "sweep_started", "batch_cancelled", "deleted", "queue_set", "queue_paused", "queue_resumed", "queue_deleted",
		"schedule_set", "schedule_paused", "schedule_resumed", "schedule_deleted", "worker_drained", "worker_undrained", "worker_removed",
		"push_added", "push_removed", "token_set", "token_removed", "issuer_set", "issuer_removed", "signalled",
	}},
	{"tasks", "Finished tasks", []string{"completed", "dead", "cancelled", "expired"}},
	{"workers", "Workers", []string{
		"session_opened", "session_closed", "session_expired", "worker_drained", "worker_undrained", "worker_removed", "push_added", "push_removed",
	}},
	{"cluster", "Cluster", []string{"member_set", "member_removed", "level_raised", "locked", "unlocked", "token_set", "token_removed", "token_expired", "issuer_set", "issuer_removed"}},
}

// eventScanTimeout is how long a page may scan for matching events.
const eventScanTimeout = 400 * time.Millisecond

func parseEventFields(q url.Values) []*filterField {
	fields := []*filterField{
		{Name: "queue", Label: "Queue", List: "queues"},
		{Name: "worker", Label: "Worker", List: "workers"},
		{Name: "task", Label: "Task", Numeric: true},
		{Name: "batch", Label: "Batch", Numeric: true, List: "batches"},
		{Name: "by", Label: "By", Hint: "token, worker, master"},
		{Name: "until", Label: "Before", List: "times", Hint: "2h, 2026-01-31T03:10"},
	}
	for _, f := range fields {
		if v := strings.TrimSpace(q.Get(f.Name)); v != "" {
			f.Values = []string{v}
		}
	}
	return fields
}

// newEventReader returns a reader for the events that match the page's filter. If it cannot parse a
// field, it sets that field's Fault.
func (h *Handler) newEventReader(r *http.Request, p *eventPage) (*reverseEventReader, error) {
	b := &reverseEventReader{h: h, ctx: r.Context(), request: new(taskraftv1.ListEventsRequest)}
	for _, f := range p.Fields {
		v := f.Value()
		if v == "" {
			continue
		}
		id, err := strconv.ParseUint(v, 10, 64)
		if f.Numeric && (err != nil || id == 0) {
			f.Fault = "enter a number of 1 or more"
		}
		switch f.Name {
		case "queue":
			b.request.Queue = v
		case "worker":
			b.request.WorkerId = v
		case "task":
			b.request.Task = id
		case "batch":
			b.request.Batch = id
		case "by":
			b.matchesAuthor = authorMatcher(v)
		case "until":
			at, err := quantity.ParseTimeOrAgo(v, time.Now(), time.UTC)
			p.until = at
			if err != nil {
				f.Fault = err.Error()
			} else if b.position, err = h.cursorAtTime(r.Context(), at); err != nil {
				return nil, err
			}
		}
	}
	if p.Type != "" {
		b.request.Types = strings.Split(p.Type, ",")
	}
	for _, k := range eventCategories {
		if k.Name == p.Type {
			b.request.Types = k.Types
		}
	}
	if before, err := events.ParseCursor(r.URL.Query().Get("before")); err == nil {
		b.position, _ = before.Unmarked()
	}
	return b, b.start()
}

// authorMatcher returns a predicate on the principal of an event. "token NAME" matches exactly that
// token. Any other text matches every principal that contains it.
func authorMatcher(by string) func(principal string) bool {
	if token, isToken := strings.CutPrefix(by, "token "); isToken {
		return func(principal string) bool { return parseAuthor(principal).Token == token }
	}
	return func(principal string) bool { return strings.Contains(principal, by) }
}

func newEventPage(q url.Values) *eventPage {
	return &eventPage{Fields: parseEventFields(q), Kinds: eventCategories, Types: events.TypeNames(), Type: strings.TrimSpace(q.Get("type"))}
}

// HasCustomType reports whether the URL selects types that are no single option of the menu.
func (p *eventPage) HasCustomType() bool {
	isCategory := slices.ContainsFunc(p.Kinds, func(k eventCategory) bool { return k.Name == p.Type })
	return p.Type != "" && !isCategory && !slices.Contains(p.Types, p.Type)
}

// query returns the filter as URL parameters.
func (p *eventPage) query() url.Values {
	q := url.Values{}
	if p.Type != "" {
		q.Set("type", p.Type)
	}
	for _, f := range p.Fields {
		if len(f.Values) > 0 {
			q[f.Name] = f.Values
		}
	}
	return q
}

// recordFaults attaches the field violations in an API error, which may be nil, to their fields. It
// reports whether any field has a fault.
func (p *eventPage) recordFaults(err error) bool {
	for _, violation := range problem.FromError(err).Fields {
		if violation.Field == "types" {
			p.Fault = violation.Description
		}
		for _, f := range p.Fields {
			if f.Name == strings.TrimSuffix(violation.Field, "_id") {
				f.Fault = violation.Description
			}
		}
	}
	return p.Fault != "" || slices.ContainsFunc(p.Fields, func(f *filterField) bool { return f.Fault != "" })
}

func (h *Handler) loadEventList(r *http.Request) (string, any, error) {
	p := newEventPage(r.URL.Query())
	p.Known, p.Save = h.loadAutocomplete(r.Context()), newDownloadLinks("events", p.query())
	b, err := h.newEventReader(r, p)
	if err != nil || p.recordFaults(nil) {
		return "Events", p, absorbFieldError(p, err)
	}
	b.maxEventsPerScan = pageSize
	newest := b.position
	for start := time.Now(); len(p.Events) < pageSize && !b.done(); {
		if time.Since(start) > eventScanTimeout {
			p.SearchedTo = b.position.Index
			break
		}
		found, err := b.next()
		if err != nil {
			return "Events", p, absorbFieldError(p, err)
		}
		p.Events = append(p.Events, found...)
	}
	older := b.position
	if len(p.Events) >= pageSize {
		p.Events = p.Events[:pageSize]
		older, _ = events.ParseCursor(p.Events[pageSize-1].GetCursor())
	}
	if r.URL.Query().Has("before") {
		p.First = pageURL("ui/events", p.query())
	}
	if len(p.Events) == pageSize || p.SearchedTo != 0 {
		next := p.query()
		next.Set("before", older.String())
		p.Next = pageURL("ui/events", next)
	}
	if p.showsLeaderChanges() && viewerScope(r.Context(), rights.Watch).All() {
		err = h.addLeaderChanges(r.Context(), p, older.Index, newest.Index)
	}
	return "Events", p, err
}

// absorbFieldError attaches err to the field of the page's filter that caused it, and returns nil.
// If no field is invalid, it returns err.
func absorbFieldError(p *eventPage, err error) error {
	if p.recordFaults(err) {
		return nil
	}
	return err
}

// eventRows yields the events that match a request's filter, as the rows of a download.
func (h *Handler) eventRows(r *http.Request) iter.Seq2[json.RawMessage, error] {
	return func(yield func(json.RawMessage, error) bool) {
		p := newEventPage(r.URL.Query())
		b, err := h.newEventReader(r, p)
		if err == nil && p.recordFaults(nil) {
			err = &pageError{http.StatusBadRequest, "The filter is invalid. Open it on the Events page for details."}
		}
		for err == nil && !b.done() {
			var found []*taskraftv1.Event
			found, err = b.next()
			for _, e := range found {
				row, _ := protojson.MarshalOptions{UseProtoNames: true}.Marshal(e) // cannot fail for a message from the API
				if !yield(row, nil) {
					return
				}
			}
		}
		if err != nil {
			yield(nil, err)
		}
	}
}
