package dashboard

import (
	"cmp"
	"encoding/json"
	"html/template"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/web/dashboard/chart"
	"github.com/taskraft/taskraft/web/history"
)

const (
	queuesDrawn = 8 // that have lines of their own in a chart; each looks different
	kindsNamed  = 8 // that have a link to their map of run times
)

// timeSpan is a length of time that the charts can show, in seconds.
type timeSpan struct {
	Name, Text string
	Length     int64
	Step       int64 // of lines
	HeatStep   int64 // of the map of run times
}

var timeSpans = []timeSpan{
	{"15m", "15 minutes", 900, 5, 30},
	{"1h", "1 hour", 3600, 15, 120},
	{"6h", "6 hours", 6 * 3600, 120, 600},
	{"24h", "24 hours", 24 * 3600, 300, 1800},
	{"7d", "7 days", 7 * 24 * 3600, 1800, 4 * 3600},
}

// charts are those of the overview or of a queue, for one span.
type charts struct {
	Lines []template.HTML
	Heat  template.HTML
	Spans []menuItem
	Kinds []menuItem

	data []byte // the values as JSON, for who points at them
}

// drawings keeps charts until there is something new to see, since open pages ask often.
type drawings struct {
	mu   sync.Mutex
	made map[drawingKey]drawing
}

type drawingKey struct {
	scope             stateview.Key
	span, queue, kind string
}

type drawing struct {
	at int64
	*charts
}

// charts returns what a request asks for: ?span=NAME&kind=KIND. They are those of a queue, or of the
// overview if queue is "".
func (h *Handler) charts(r *http.Request, queue string) *charts {
	q := r.URL.Query()
	i := max(slices.IndexFunc(timeSpans, func(s timeSpan) bool { return s.Name == q.Get("span") }), 0)
	to := h.charted(time.Now().Unix())
	// Long spans do not change to be seen every five seconds.
	span := h.since(timeSpans[i], to)
	version := to / min(span.Step, 60)
	scope := scopeOf(r.Context(), rights.Watch)
	key := drawingKey{scope.Key(), span.Name, queue, q.Get("kind")}
	d := &h.drawings
	d.mu.Lock()
	defer d.mu.Unlock()
	if x, ok := d.made[key]; ok && x.at == version {
		return x.charts
	}
	if d.made == nil || len(d.made) > 2*len(timeSpans)*kindsNamed {
		d.made = make(map[drawingKey]drawing)
	}
	var c *charts
	if queue == "" {
		c = h.draw(scope, span, q.Get("kind"), to)
	} else {
		c = h.drawQueue(scope, span, queue, to)
	}
	d.made[key] = drawing{version, c}
	return c
}

// chartValues answers with the values behind the charts.
func (h *Handler) chartValues(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(h.charts(r, r.URL.Query().Get("queue")).data) // the browser is gone: the error is of no use
}

// charted returns when the charts end: with the newest step, or now if there is none of late.
func (h *Handler) charted(now int64) int64 {
	const length = int64(history.StepLength / time.Second)
	newest, _ := h.history.Newest()
	if now-newest < 3*length {
		return newest + length
	}
	return now / length * length
}

// begin returns when the first of a span's steps of a length does, if the last one holds a time.
func (s *timeSpan) begin(to, step int64) int64 { return (to+step-1)/step*step - s.Length }

// since returns the span without the time before this master began to watch, in the resolution of the
// shortest span that holds the rest. The charts of a new cluster would otherwise be mostly empty.
func (h *Handler) since(s timeSpan, to int64) *timeSpan {
	const least = 60
	age := to - cmp.Or(h.history.Oldest(), to)
	if age >= s.Length {
		return &s
	}
	fits := timeSpans[slices.IndexFunc(timeSpans, func(x timeSpan) bool { return x.Length >= age })]
	s.Step, s.HeatStep = fits.Step, fits.HeatStep
	s.Length = max((age+s.HeatStep-1)/s.HeatStep*s.HeatStep, least)
	return &s
}

func (h *Handler) draw(scope stateview.Scope, span *timeSpan, kind string, to int64) *charts {
	t := h.series(scope, span, to)
	lines := []*chart.Lines{t.byQueue("ended", "Finished per second, by queue", false), t.byQueue("running", "Running, by queue", true)}
	kinds := busiestKinds(t.seen)
	if !slices.Contains(kinds, kind) {
		kind = ""
		if len(kinds) > 0 {
			kind = kinds[0]
		}
	}
	c := new(charts)
	var runs *chart.Heat
	if scope.All() { // these charts add up all queues
		lines, runs = []*chart.Lines{t.rates(), lines[0], lines[1], t.oldest()}, heat(span, kind, to, t.seen)
		c.Heat = runs.Draw()
	}
	for _, l := range lines {
		c.Lines = append(c.Lines, l.Draw())
	}
	for _, s := range timeSpans {
		c.Spans = append(c.Spans, menuItem{chartsAt(s.Name, kind), s.Text, s.Name == span.Name})
	}
	for _, k := range kinds[:min(len(kinds), kindsNamed)] {
		c.Kinds = append(c.Kinds, menuItem{chartsAt(span.Name, k), short(cmp.Or(k, "no kind")), k == kind})
	}
	c.data = chartData(lines, runs)
	return c
}

func chartData(lines []*chart.Lines, heat *chart.Heat) []byte {
	data, _ := json.Marshal(struct { // our own types encode
		Lines []*chart.Lines `json:"lines"`
		Heat  *chart.Heat    `json:"heat"`
	}{lines, heat})
	return data
}

func chartsAt(span, kind string) string {
	return "ui/?" + url.Values{"span": {span}, "kind": {kind}}.Encode()
}

// busiestKinds returns the kinds of steps, those with the most attempts first.
func busiestKinds(steps []history.Step) []string {
	attempts := make(map[string]uint64)
	for i := range steps {
		for j := range steps[i].Kinds {
			k := &steps[i].Kinds[j]
			attempts[k.Name] += k.Attempts()
		}
	}
	return slices.SortedFunc(maps.Keys(attempts), func(a, b string) int {
		return cmp.Or(cmp.Compare(attempts[b], attempts[a]), cmp.Compare(a, b))
	})
}

// heat returns the map of how long the attempts at a kind ran.
func heat(span *timeSpan, kind string, to int64, steps []history.Step) *chart.Heat {
	m := &chart.Heat{
		ID: "runs", Title: "Run times of " + short(cmp.Or(kind, "tasks")),
		From: span.begin(to, span.HeatStep), Step: span.HeatStep, Columns: make([][]uint64, span.Length/span.HeatStep),
	}
	for i := range steps {
		s := &steps[i]
		at := (s.At - m.From) / m.Step
		if s.At < m.From || at >= int64(len(m.Columns)) {
			continue
		}
		if m.Columns[at] == nil {
			m.Columns[at] = make([]uint64, cluster.RunBuckets)
		}
		for j := range s.Kinds {
			if k := &s.Kinds[j]; k.Name == kind {
				for b, n := range k.Runs {
					m.Columns[at][b] += n
				}
			}
		}
	}
	return m
}
