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
	"github.com/taskraft/taskraft/server/web/dashboard/chart"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

const (
	maxChartedQueues = 8 // queues with a line of their own, each in a distinct style
	// maxKindLinks is the number of task kinds for which the overview links to a heat map of run
	// times.
	maxKindLinks = 8
)

// timeSpan is a time range that the charts can show. All its numbers are seconds.
type timeSpan struct {
	Name, Text string
	Length     int64
	Step       int64 // the resolution of line charts
	HeatStep   int64 // the resolution of the heat map of run times
}

var timeSpans = []timeSpan{
	{"15m", "15 minutes", 900, 5, 30},
	{"1h", "1 hour", 3600, 15, 120},
	{"6h", "6 hours", 6 * 3600, 120, 600},
	{"24h", "24 hours", 24 * 3600, 300, 1800},
	{"7d", "7 days", 7 * 24 * 3600, 1800, 4 * 3600},
}

// chartPanel holds the rendered charts of the overview or of a queue, for one time span.
type chartPanel struct {
	Lines []template.HTML
	Heat  template.HTML
	Spans []menuItem
	Kinds []menuItem

	valuesJSON []byte // for the tooltips of charts.js
}

// chartCache caches rendered charts until there is new data to show, because open pages reload
// often.
type chartCache struct {
	mu      sync.Mutex
	entries map[chartCacheKey]cachedPanel
}

type chartCacheKey struct {
	scope             stateview.Key
	span, queue, kind string
}

type cachedPanel struct {
	version int64
	*chartPanel
}

// loadCharts returns the charts that a request selects with ?span=NAME&kind=KIND. They are the
// charts of queue, or of the overview if queue is "".
func (h *Handler) loadCharts(r *http.Request, queue string) *chartPanel {
	q := r.URL.Query()
	i := max(slices.IndexFunc(timeSpans, func(s timeSpan) bool { return s.Name == q.Get("span") }), 0)
	to := h.chartEndTime(time.Now().Unix())
	// The cached charts are redrawn once for each time step, and at least once a minute. Charts of
	// a long time range have long steps, and do not change visibly with every sample.
	span := h.trimSpan(timeSpans[i], to)
	version := to / min(span.Step, 60)
	scope := viewerScope(r.Context(), rights.Watch)
	key := chartCacheKey{scope.Key(), span.Name, queue, q.Get("kind")}
	d := &h.chartCache
	d.mu.Lock()
	defer d.mu.Unlock()
	if x, ok := d.entries[key]; ok && x.version == version {
		return x.chartPanel
	}
	if d.entries == nil || len(d.entries) > 2*len(timeSpans)*maxKindLinks {
		d.entries = make(map[chartCacheKey]cachedPanel)
	}
	var c *chartPanel
	if queue == "" {
		c = h.drawOverview(scope, span, q.Get("kind"), to)
	} else {
		c = h.drawQueue(scope, span, queue, to)
	}
	d.entries[key] = cachedPanel{version, c}
	return c
}

// serveChartValues responds with the values behind the charts, as JSON.
func (h *Handler) serveChartValues(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(h.loadCharts(r, r.URL.Query().Get("queue")).valuesJSON) // fails only if the browser has disconnected
}

// chartEndTime returns the Unix time at which the charts end: the end of the newest time step, or
// the current time if no step is recent.
func (h *Handler) chartEndTime(now int64) int64 {
	const length = int64(timeseries.StepLength / time.Second)
	newest, _ := h.seriesStore.Newest()
	if now-newest < 3*length {
		return newest + length
	}
	return now / length * length
}

// startTime returns the Unix time at which the span starts. The span ends at the Unix time to,
// rounded up to a multiple of step seconds.
func (s *timeSpan) startTime(to, step int64) int64 { return (to+step-1)/step*step - s.Length }

// trimSpan shortens a span to the time for which this master has samples. It uses the resolution of
// the shortest span that covers that time. Otherwise the charts of a new cluster would be mostly
// empty.
func (h *Handler) trimSpan(s timeSpan, to int64) *timeSpan {
	const minLength = 60
	age := to - cmp.Or(h.seriesStore.Oldest(), to)
	if age >= s.Length {
		return &s
	}
	fits := timeSpans[slices.IndexFunc(timeSpans, func(x timeSpan) bool { return x.Length >= age })]
	s.Step, s.HeatStep = fits.Step, fits.HeatStep
	s.Length = max((age+s.HeatStep-1)/s.HeatStep*s.HeatStep, minLength)
	return &s
}

// kindMenu returns links to the heat maps of the selected kind and of the kinds that are about as
// busy. If there are other kinds, the last link leads to the next ones.
func kindMenu(kinds []string, selected, span string) (out []menuItem) {
	i := max(slices.Index(kinds, selected), 0)
	start := i - i%maxKindLinks
	end := min(start+maxKindLinks, len(kinds))
	for _, k := range kinds[start:end] {
		out = append(out, menuItem{chartsURL(span, k), shortenText(cmp.Or(k, "no kind")), k == selected})
	}
	if others := len(kinds) - len(out); others > 0 {
		out = append(out, menuItem{To: chartsURL(span, kinds[end%len(kinds)]), Text: "and " + formatNumber(others) + " more"})
	}
	return out
}

func (h *Handler) drawOverview(scope stateview.Scope, span *timeSpan, kind string, to int64) *chartPanel {
	t := h.readSeries(scope, span, to)
	lines := []*chart.Lines{t.byQueueChart("ended", "Finished per second, by queue", false), t.byQueueChart("running", "Running, by queue", true)}
	kinds := busiestKinds(t.steps)
	if !slices.Contains(kinds, kind) {
		kind = ""
		if len(kinds) > 0 {
			kind = kinds[0]
		}
	}
	c := new(chartPanel)
	var runs *chart.Heat
	// These charts have totals over all queues, so only a viewer who may watch all queues gets
	// them.
	if scope.All() {
		lines, runs = []*chart.Lines{t.rateChart(), lines[0], lines[1], t.oldestReadyChart()}, newRunTimeHeatMap(span, kind, to, t.steps)
		c.Heat = runs.Draw()
	}
	for _, l := range lines {
		c.Lines = append(c.Lines, l.Draw())
	}
	for _, s := range timeSpans {
		c.Spans = append(c.Spans, menuItem{chartsURL(s.Name, kind), s.Text, s.Name == span.Name})
	}
	c.Kinds = kindMenu(kinds, kind, span.Name)
	c.valuesJSON = encodeChartValues(lines, runs)
	return c
}

func encodeChartValues(lines []*chart.Lines, heat *chart.Heat) []byte {
	data, _ := json.Marshal(struct { // cannot fail for these types
		Lines []*chart.Lines `json:"lines"`
		Heat  *chart.Heat    `json:"heat"`
	}{lines, heat})
	return data
}

func chartsURL(span, kind string) string {
	return "ui/?" + url.Values{"span": {span}, "kind": {kind}}.Encode()
}

// busiestKinds returns the task kinds that occur in steps, those with the most attempts first.
func busiestKinds(steps []timeseries.Step) []string {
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

// newRunTimeHeatMap returns the heat map of the run times of one kind's attempts.
func newRunTimeHeatMap(span *timeSpan, kind string, to int64, steps []timeseries.Step) *chart.Heat {
	m := &chart.Heat{
		ID: "runs", Title: "Run times of " + shortenText(cmp.Or(kind, "tasks")),
		From: span.startTime(to, span.HeatStep), Step: span.HeatStep, Columns: make([][]uint64, span.Length/span.HeatStep),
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
