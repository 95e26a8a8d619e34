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
	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// eventPage is one page of events, newest first.
type eventPage struct {
	Fields []*filterField
	Kinds  []eventKinds
	Types  []string
	Type   string // of the address: a name of Kinds, or types joined by commas
	Fault  string // of the type
	Known  known
	Events []*taskraftv1.Event
	First  string // address of the newest ones; empty there
	Next   string // of older ones, if there may be some
	Cut    string // how far back was looked, if the page is not full for lack of time
	Save   saveLinks
}

// eventKinds are types of events that people look for together.
type eventKinds struct {
	Name, Text string
	Types      []string
}

var allEventKinds = []eventKinds{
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

// lookBack is how long a page of events may take to look for those that match.
const lookBack = 400 * time.Millisecond

func readEventFields(q url.Values) []*filterField {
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

// reader returns what reads the events that an address asks for. What cannot be read of the address
// is explained at its field.
func (h *Handler) eventsOf(r *http.Request, p *eventPage) (*eventsBack, error) {
	b := &eventsBack{h: h, ctx: r.Context(), ask: new(taskraftv1.ListEventsRequest)}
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
			b.ask.Queue = v
		case "worker":
			b.ask.WorkerId = v
		case "task":
			b.ask.Task = id
		case "batch":
			b.ask.Batch = id
		case "by":
			b.by = authored(v)
		case "until":
			at, err := quantity.ParseTimeOrAgo(v, time.Now(), time.UTC)
			if err != nil {
				f.Fault = err.Error()
			} else if b.at, err = h.entryAt(r.Context(), at); err != nil {
				return nil, err
			}
		}
	}
	if p.Type != "" {
		b.ask.Types = strings.Split(p.Type, ",")
	}
	for _, k := range allEventKinds {
		if k.Name == p.Type {
			b.ask.Types = k.Types
		}
	}
	if before, err := events.ParseCursor(r.URL.Query().Get("before")); err == nil {
		b.at, _ = before.Unmarked()
	}
	return b, b.start()
}

// authored tells whose changes an address asks for: those of "token ci" and of no other token, or of
// everybody with a part of a name.
func authored(by string) func(principal string) bool {
	if token, one := strings.CutPrefix(by, "token "); one {
		return func(who string) bool { return authorOf(who).Token == token }
	}
	return func(who string) bool { return strings.Contains(who, by) }
}

func newEventPage(q url.Values) *eventPage {
	return &eventPage{Fields: readEventFields(q), Kinds: allEventKinds, Types: events.TypeNames(), Type: strings.TrimSpace(q.Get("type"))}
}

// query is the filter as the page's address has it.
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

// faulty reports whether a field is explained. It also finds the fields that the API refuses.
func (p *eventPage) faulty(err error) bool {
	for _, bad := range problem.FromError(err).Fields {
		if bad.Field == "types" {
			p.Fault = bad.Description
		}
		for _, f := range p.Fields {
			if f.Name == strings.TrimSuffix(bad.Field, "_id") {
				f.Fault = bad.Description
			}
		}
	}
	return p.Fault != "" || slices.ContainsFunc(p.Fields, func(f *filterField) bool { return f.Fault != "" })
}

func (h *Handler) eventList(r *http.Request) (string, any, error) {
	p := newEventPage(r.URL.Query())
	p.Known, p.Save = h.known(r.Context()), saveAs("events", p.query())
	b, err := h.eventsOf(r, p)
	if err != nil || p.faulty(nil) {
		return "Events", p, unlessExplained(p, err)
	}
	b.keep = pageSize
	for began := time.Now(); len(p.Events) < pageSize && !b.done(); {
		if time.Since(began) > lookBack {
			p.Cut = "Searched back to log entry " + number(b.at.Index) + "."
			break
		}
		found, err := b.more()
		if err != nil {
			return "Events", p, unlessExplained(p, err)
		}
		p.Events = append(p.Events, found...)
	}
	older := b.at
	if len(p.Events) >= pageSize {
		p.Events = p.Events[:pageSize]
		older, _ = events.ParseCursor(p.Events[pageSize-1].GetCursor())
	}
	if r.URL.Query().Has("before") {
		p.First = address("ui/events", p.query())
	}
	if len(p.Events) == pageSize || p.Cut != "" {
		next := p.query()
		next.Set("before", older.String())
		p.Next = address("ui/events", next)
	}
	return "Events", p, nil
}

func unlessExplained(p *eventPage, err error) error {
	if p.faulty(err) {
		return nil
	}
	return err
}

// savedEvents are the rows of a file.
func (h *Handler) savedEvents(r *http.Request) iter.Seq2[json.RawMessage, error] {
	return func(yield func(json.RawMessage, error) bool) {
		p := newEventPage(r.URL.Query())
		b, err := h.eventsOf(r, p)
		if err == nil && p.faulty(nil) {
			err = &refusedError{http.StatusBadRequest, "The filter is invalid. Open it on the Events page for details."}
		}
		for err == nil && !b.done() {
			var found []*taskraftv1.Event
			found, err = b.more()
			for _, e := range found {
				row, _ := protojson.MarshalOptions{UseProtoNames: true}.Marshal(e) // what the API made encodes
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
