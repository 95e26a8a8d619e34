package dashboard

import (
	"html/template"
	"net/http"
	"net/url"
	"strings"
	"sync"

	"github.com/taskraft/taskraft/internal/explain/kindtext"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// kindTableTemplate draws a kindTable, for the Kinds page and for the page of each queue.
var kindTableTemplate = sync.OnceValue(func() *template.Template {
	funcs := template.FuncMap{"kindName": kindtext.Kind, "queueName": kindtext.Queue, "rate": kindtext.Rate, "share": kindtext.Share, "limit": kindtext.Limit}
	return template.Must(template.New("table.html").Funcs(templateFuncs).Funcs(funcs).ParseFS(embeddedFiles, "pages/kinds/table.html"))
})

// kindTable is a table of the kinds with the most run time.
type kindTable struct {
	ShowQueues bool // the rows can belong to different queues

	report  *taskraftv1.ListKindsResponse
	viewer  viewer
	window  string // the parameter "window" of links to the Kinds page
	maxRows int
}

func newKindTable(r *http.Request, report *taskraftv1.ListKindsResponse, window string, maxRows int) *kindTable {
	return &kindTable{report: report, viewer: requestViewer(r), window: window, maxRows: maxRows}
}

// kindRow is a row of a kindTable. A URL is empty if the row has no such link.
type kindRow struct {
	*taskraftv1.KindStats
	TasksURL, RunningURL, ReadyURL, ErrorsURL string
}

// Draw returns the table as HTML, followed by notes about its figures.
func (t *kindTable) Draw() (template.HTML, error) {
	var out strings.Builder
	err := kindTableTemplate().Execute(&out, t)
	return template.HTML(out.String()), err
}

// Rows returns the rows that the table lists.
func (t *kindTable) Rows() []kindRow {
	kinds := t.report.GetKinds()
	rows := make([]kindRow, min(len(kinds), t.maxRows))
	for i := range rows {
		rows[i] = t.newRow(kinds[i])
	}
	return rows
}

func (t *kindTable) newRow(k *taskraftv1.KindStats) kindRow {
	row := kindRow{KindStats: k}
	if k.GetOther() {
		return row
	}
	if t.viewer.May("read", k.GetQueue()) {
		row.ErrorsURL = pageURL("ui/kinds", url.Values{"queue": {k.GetQueue()}, "kind": {k.GetKind()}, "window": {t.window}})
	}
	// No filter selects the tasks without a kind, so their links list the whole queue.
	filter := url.Values{"queue": {k.GetQueue()}}
	if k.GetKind() != "" {
		filter.Set("kind", k.GetKind())
	}
	row.TasksURL = pageURL("ui/tasks", filter)
	filter["state"] = []string{"RUNNING", "STOPPING"}
	row.RunningURL = pageURL("ui/tasks", filter)
	filter["state"] = []string{"READY"}
	row.ReadyURL = pageURL("ui/tasks", filter)
	return row
}

// Omitted returns the number of kinds that the table has no room for.
func (t *kindTable) Omitted() int { return max(len(t.report.GetKinds())-t.maxRows, 0) }

// Coverage returns a sentence about the time that the table covers.
func (t *kindTable) Coverage() string { return kindtext.Coverage(t.report) }

// Warning returns a sentence about missing attempts, or "" if none are missing.
func (t *kindTable) Warning() string {
	if t.report.GetIncomplete() {
		return kindtext.Incomplete
	}
	return ""
}
