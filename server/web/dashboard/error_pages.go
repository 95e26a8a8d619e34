package dashboard

import (
	"cmp"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server/web/dashboard/chart"
	"github.com/taskraft/taskraft/server/web/timeseries"
)

// causeOrder is a sort order of the Errors page. name is its value of the query parameter "sort".
type causeOrder struct {
	name, text string
	compare    func(a, b *errorCause) int
}

var causeOrders = []causeOrder{
	{"count", "Most failures", func(a, b *errorCause) int { return cmp.Compare(b.Failures, a.Failures) }},
	{"new", "Newest", func(a, b *errorCause) int { return b.First.Compare(a.First) }},
	{"recent", "Last seen", func(a, b *errorCause) int { return b.Last.Compare(a.Last) }},
}

// errorList is one page of errors.
type errorList struct {
	listRange
	Rows   []errorRow
	Orders []menuItem
	Queue  string // the queue that the list is filtered by
	Span   string // the time that the trend charts cover
	Save   downloadLinks
	// CountLimit is the number of errors whose failures this master can count, if it has reached
	// that limit, and otherwise 0.
	CountLimit int
}

// Extent returns the part of the errors that the list has.
func (l *errorList) Extent() listRange { return l.listRange }

// errorRow is an error as the Errors page lists it, with a trend chart and the dead tasks that the
// viewer may retry.
type errorRow struct {
	*errorCause
	Trend     template.HTML
	Retryable uint64 // dead tasks that the viewer may retry
	// Targets has a filter for each group of dead tasks that the row's Retry button applies to.
	Targets []string
}

// newErrorList returns up to limit of the errors that the viewer may read, starting at offset. If
// queue is not "", it lists only that queue's errors.
func (h *Handler) newErrorList(r *http.Request, queue string, order causeOrder, offset, limit int) *errorList {
	paging := listPaging{offset: offset, size: limit, page: "ui/dead", query: errorListQuery(queue, order)}
	all := h.listCauses(r.Context(), errorScope{Queue: queue})
	slices.SortFunc(all, func(a, b *errorCause) int {
		return cmp.Or(order.compare(a, b), cmp.Compare(a.Title, b.Title), cmp.Compare(a.Kind, b.Kind))
	})
	shown, extent := paginate(all, paging, "errors")
	w := chooseErrorWindow(all)
	h.addMessages(r.Context(), shown)
	l := &errorList{listRange: extent, Queue: queue, Span: w.String()}
	for _, c := range shown {
		l.Rows = append(l.Rows, newErrorRow(c, requestViewer(r), w))
	}
	return l
}

// errorListQuery returns the parameters of the Errors page for a queue, which may be "", and an
// order.
func errorListQuery(queue string, order causeOrder) url.Values {
	q := url.Values{"sort": {order.name}}
	if queue != "" {
		q.Set("queue", queue)
	}
	return q
}

func newErrorRow(c *errorCause, who viewer, w errorWindow) errorRow {
	counts, sum := w.counts(c)
	row := errorRow{errorCause: c, Trend: chart.Bars(counts, plural(sum, "failure")+" in "+w.String())}
	for _, g := range c.Groups {
		if who.May("operate", g.Queue) {
			row.Retryable += uint64(g.Count)
			row.Targets = append(row.Targets, "state=DEAD queue="+g.Queue+" error="+groupID(g))
		}
	}
	return row
}

func groupID(g *fsm.DeadGroup) string { return fmt.Sprintf("%016x", g.ID) }

// authorizeReadErrors returns the API's error if the viewer may not read errors.
func (h *Handler) authorizeReadErrors(r *http.Request) error {
	_, err := h.dead.ListDeadGroups(r.Context(), &taskraftv1.ListDeadGroupsRequest{PageSize: 1, Consistency: stale})
	return err
}

func (h *Handler) loadErrorList(r *http.Request) (string, any, error) {
	if err := h.authorizeReadErrors(r); err != nil {
		return "", nil, err
	}
	q := r.URL.Query()
	order := causeOrders[max(slices.IndexFunc(causeOrders, func(o causeOrder) bool { return o.name == q.Get("sort") }), 0)]
	paging := newListPaging(r, pageSize, "queue")
	l := h.newErrorList(r, q.Get("queue"), order, paging.offset, paging.size)
	l.Save = newDownloadLinks("dead", paging.query)
	for _, o := range causeOrders {
		l.Orders = append(l.Orders, menuItem{pageURL("ui/dead", errorListQuery(l.Queue, o)), o.text, o.name == order.name})
	}
	if len(h.countedErrors(r.Context())) >= timeseries.MaxErrors {
		l.CountLimit = timeseries.MaxErrors
	}
	return "Errors and dead letters", l, nil
}

// errorPage is the page with the details of one error.
type errorPage struct {
	errorRow
	Messages errorMessages
	Trace    *stackTrace
	Chart    template.HTML
	Tasks    []*taskraftv1.Task // the newest dead tasks

	Retrying *retryingTasks
}

// TasksExcerpt tells how many of the dead tasks the field Tasks has.
func (p *errorPage) TasksExcerpt() listExcerpt {
	return listExcerpt{Noun: "dead tasks", Shown: len(p.Tasks), All: int(p.Dead)}
}

func (h *Handler) loadErrorPage(r *http.Request) (string, any, error) {
	if err := h.authorizeReadErrors(r); err != nil {
		return "", nil, err
	}
	all := h.listCauses(r.Context(), parseErrorScope(r.URL.Query()))
	i := slices.IndexFunc(all, func(c *errorCause) bool { return c.Key() == r.PathValue("key") })
	if i < 0 {
		return "", nil, &pageError{http.StatusNotFound, "No dead task has this error, and it has not occurred in the last seven days."}
	}
	c, w := all[i], chooseErrorWindow(all[i:i+1])
	h.addMessages(r.Context(), all[i:i+1])
	if c.Message == "" {
		c.Message = h.archivedMessage(r.Context(), c)
	}
	counts, _ := w.counts(c)
	lines := &chart.Lines{
		ID: "error", Title: "Failures per " + w.unit(), From: w.from, Step: w.step, Whole: true, Least: 4,
		Lines: []chart.Line{{Name: "this " + w.unit(), Class: "died", Values: counts}},
	}
	p := &errorPage{errorRow: newErrorRow(c, requestViewer(r), w), Trace: parseStackTrace(c.Message), Chart: lines.Draw()}
	const shown = 10
	p.Messages = h.loadErrorMessages(r, c)
	var err error
	p.Tasks, err = h.newestMatches(r.Context(), c.deadFilters(), shown)
	if err != nil {
		return "", nil, err
	}
	p.Retrying, err = h.findRetrying(r, c, shown)
	return c.Title, p, err
}

// errorWindow is the time range of the trend charts of errors: n steps of step seconds, starting at
// the Unix time from.
type errorWindow struct{ from, step, n int64 }

// chooseErrorWindow returns the time range for the trend charts of the given errors. If all of them
// first occurred within the last hour, the range is divided into minutes. Otherwise it is divided
// into hours, and covers at most two days.
func chooseErrorWindow(causes []*errorCause) errorWindow {
	var age time.Duration
	for _, c := range causes {
		age = max(age, time.Since(c.First))
	}
	w := errorWindow{step: 60, n: min(max(int64(age/time.Minute)+5, 10), 60)}
	if age > time.Hour {
		w = errorWindow{step: 3600, n: min(max(int64(age/time.Hour)+3, 12), 48)}
	}
	w.from = (time.Now().Unix()/w.step - w.n + 1) * w.step
	return w
}

func (w errorWindow) unit() string {
	if w.step == 60 {
		return "minute"
	}
	return "hour"
}

func (w errorWindow) String() string { return plural(int(w.n), w.unit()) }

func (w errorWindow) points(e *timeseries.Error) []timeseries.Point {
	if w.step == 60 {
		return e.Minutes
	}
	return e.Hours
}

// counts returns how often an error has occurred in each minute or hour of the window, and in
// total.
func (w errorWindow) counts(c *errorCause) (counts []float64, sum int) {
	counts = make([]float64, w.n)
	for _, e := range c.failureCounts {
		for _, p := range w.points(&e) {
			if p.At >= w.from {
				counts[min((p.At-w.from)/w.step, w.n-1)] += float64(p.N)
				sum += int(p.N)
			}
		}
	}
	return counts, sum
}
