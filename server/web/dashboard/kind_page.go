package dashboard

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/taskraft/taskraft/internal/input/quantity"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// kindPageRows is the number of kinds on one page of Kinds, and kindPreviewRows the number
	// that a queue's page lists.
	kindPageRows    = 200
	kindPreviewRows = 10
	// defaultKindWindow is shorter than the API's default, so that a recent change stands out.
	defaultKindWindow = "15m"
)

// kindWindows are the time ranges that the Kinds page offers, by the parameter "window".
var kindWindows = []struct{ value, text string }{{"1m", "1 min"}, {"5m", "5 min"}, {"15m", "15 min"}, {"1h", "1 hour"}}

// kindPage lists the kinds of all visible queues or of one queue, or shows one kind with its
// errors.
type kindPage struct {
	Queue   string // the queue that the page is limited to
	Windows []menuItem
	Table   *kindTable
	Range   listRange
	// Errors has the errors of the selected kind. It is nil if no kind is selected.
	Errors *errorList
}

// loadKindPage loads the Kinds page. The parameter "kind" selects one kind of a queue, and an empty
// value selects the tasks without a kind.
func (h *Handler) loadKindPage(r *http.Request) (string, any, error) {
	params := r.URL.Query()
	queue := params.Get("queue")
	window := cmp.Or(params.Get("window"), defaultKindWindow)
	report, err := h.listKinds(r, queue, window)
	if err != nil {
		return "", nil, err
	}
	p := &kindPage{Queue: queue}
	title := "Kinds by run time"
	selection := url.Values{}
	if queue != "" {
		selection.Set("queue", queue)
	}
	if queue != "" && params.Has("kind") {
		kind := params.Get("kind")
		selection.Set("kind", kind)
		report.Kinds = slices.DeleteFunc(report.Kinds, func(k *taskraftv1.KindStats) bool { return k.GetOther() || k.GetKind() != kind })
		p.Errors = h.newKindErrorList(r, queueKind{queue, kind})
		title = "Kind " + shortenText(kind)
		if kind == "" {
			title = "Tasks without a kind"
		}
	}
	report.Kinds, p.Range = paginate(report.Kinds, newListPaging(r, kindPageRows, "queue", "window"), "kinds")
	p.Table = newKindTable(r, report, window, kindPageRows)
	p.Table.ShowQueues = queue == ""
	for _, w := range kindWindows {
		selection.Set("window", w.value)
		p.Windows = append(p.Windows, menuItem{pageURL("ui/kinds", selection), w.text, w.value == window})
	}
	return title, p, nil
}

// listKinds returns the statistics that the viewer may see. window is a duration such as "15m".
func (h *Handler) listKinds(r *http.Request, queue, window string) (*taskraftv1.ListKindsResponse, error) {
	d, err := quantity.ParseDuration(window)
	if err != nil || d < time.Minute || d > time.Hour {
		return nil, &pageError{http.StatusBadRequest, "The window must be a duration from 1m to 1h."}
	}
	return h.queues.ListKinds(r.Context(), &taskraftv1.ListKindsRequest{Queue: queue, Window: durationpb.New(d), Consistency: stale})
}

// newKindErrorList returns the most recently seen errors of one kind in one queue, as far as the
// viewer may read them.
func (h *Handler) newKindErrorList(r *http.Request, place queueKind) *errorList {
	causes := h.listCauses(r.Context(), errorScope{Queue: place.Queue, Kind: place.Kind, HasKind: true})
	slices.SortFunc(causes, func(a, b *errorCause) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Title, b.Title)) })
	shown := causes[:min(len(causes), pageSize)]
	h.addMessages(r.Context(), shown)
	window := chooseErrorWindow(shown)
	list := &errorList{Queue: place.Queue, Span: window.String(), Noun: "errors", From: 1, To: len(shown), All: len(causes)}
	for _, c := range shown {
		list.Rows = append(list.Rows, newErrorRow(c, requestViewer(r), window))
	}
	return list
}
