package dashboard

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/web/problem"
)

// taskListPage is one page of tasks.
type taskListPage struct {
	Filter *taskFilter
	States []string // all that there are
	Tabs   []stateTab
	Known  autocompleteLists
	Tasks  []*taskraftv1.Task
	First  string // address of the first page; empty on it
	Next   string // of the next one, if there is more
	Save   downloadLinks

	SearchedTo uint64 // the search ran out of time at this id
	Warning    string
	counts     map[string]int // by state, without the archive; nil if they were not counted
}

// Still keeps a search of text or of the archive from being repeated with every change.
func (p *taskListPage) Still() bool { return p.Filter.requiresScan() || p.SearchedTo != 0 }

// newestTasks returns the newest tasks that match a filter, without the archive.
func (h *Handler) newestTasks(ctx context.Context, filter string, n int32) ([]*taskraftv1.Task, error) {
	resp, err := h.tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: n, Filter: filter + " archived=false", Consistency: stale})
	return resp.GetTasks(), err
}

// attemptRow is a task's current or last attempt.
type attemptRow struct {
	Worker, Took string
	Start        *timestamppb.Timestamp
}

func lastAttempt(t *taskraftv1.Task) attemptRow {
	if a := t.GetAttempt(); a != nil {
		return attemptRow{a.GetWorkerId(), formatCoarseDuration(time.Since(a.GetStartTime().AsTime())), a.GetStartTime()}
	}
	if n := len(t.GetEnded()); n > 0 {
		a := t.GetEnded()[n-1]
		return attemptRow{a.GetWorkerId(), formatDuration(a.GetEndTime().AsTime().Sub(a.GetStartTime().AsTime())), a.GetStartTime()}
	}
	return attemptRow{}
}

// stateTab leads to the matching tasks of one state, or of all.
type stateTab struct {
	To, Text string
	Count    string // of the tasks there; "" if they were not counted
	Here     bool
}

// maxCountedTasks is how many tasks a table may have for a page to count matches in it. It takes a
// millisecond for each million.
const maxCountedTasks = 5_000_000

func (h *Handler) loadTaskList(r *http.Request) (string, any, error) {
	q := r.URL.Query()
	p := &taskListPage{Filter: parseTaskFilter(q), States: taskStates, Known: h.loadAutocomplete(r.Context())}
	p.Save = newDownloadLinks("tasks", p.Filter.query())
	resp, err := h.tasks.ListTasks(r.Context(), &taskraftv1.ListTasksRequest{
		PageSize: pageSize, PageToken: q.Get("page"), Filter: p.Filter.String(), Consistency: stale,
	})
	if err != nil {
		if status.Code(err) == codes.InvalidArgument && h.findFilterFaults(r.Context(), p.Filter) {
			err = nil
		}
		p.Tabs = p.tabs()
		return "Tasks", p, err
	}
	p.Tasks, p.SearchedTo, p.Warning = resp.GetTasks(), resp.GetSearchedTo(), resp.GetWarning()
	p.counts = h.countByState(r.Context(), p.Filter)
	p.Tabs = p.tabs()
	if q.Get("page") != "" {
		p.First = pageURL("ui/tasks", p.Filter.query())
	}
	if resp.GetNextPageToken() != "" {
		next := p.Filter.query()
		next.Set("page", resp.GetNextPageToken())
		p.Next = pageURL("ui/tasks", next)
	}
	return "Tasks", p, nil
}

// findFilterFaults asks the API for each field of a refused filter, and reports whether one is at fault.
func (h *Handler) findFilterFaults(ctx context.Context, f *taskFilter) (found bool) {
	fault := func(term string) string {
		_, err := h.tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: 1, Filter: term, Consistency: stale})
		if err == nil {
			return ""
		}
		found = true
		p := problem.FromError(err)
		if len(p.Fields) > 0 {
			return p.Fields[0].Description
		}
		return p.Detail
	}
	if len(f.States) > 0 {
		f.Fault = fault(stateTerm(f.States))
	}
	for field := range f.fields {
		for _, v := range field.Values {
			if field.Fault == "" {
				field.Fault = fault(field.term(v))
			}
		}
	}
	return found
}

// countByState counts the matches in each state, and all of them under "". It returns nil if no index
// can count them.
func (h *Handler) countByState(ctx context.Context, f *taskFilter) (counts map[string]int) {
	search := f.toStateFilter(time.Now())
	h.readState(ctx, func(m stateview.View) {
		if m.Size() > maxCountedTasks || f.requiresScan() {
			return
		}
		counts = make(map[string]int)
		for _, state := range taskStates {
			search.States = []uint32{uint32(taskraftv1.TaskState_value[state])}
			counts[state] = m.Count(search)
			counts[""] += counts[state]
		}
	})
	return counts
}

// Archived reports whether the page lists a task from the archive.
func (p *taskListPage) Archived() bool {
	return slices.ContainsFunc(p.Tasks, (*taskraftv1.Task).GetArchived)
}

// tabs are the states, with the number of matches in each. The archive is not counted, so a list with
// archived tasks has no numbers for finished states.
func (p *taskListPage) tabs() []stateTab {
	f := p.Filter
	var out []stateTab
	for _, state := range append([]string{""}, taskStates...) {
		q := f.query()
		q.Del("state")
		tab := stateTab{Text: "all", Here: len(f.States) == 0}
		if state != "" {
			q.Set("state", state)
			tab.Text, tab.Here = strings.ToLower(state), f.Has(state)
		}
		tab.To = pageURL("ui/tasks", q)
		if p.counts != nil && (slices.Contains(unfinishedStates, state) || !p.Archived()) {
			tab.Count = formatNumber(p.counts[state])
		}
		out = append(out, tab)
	}
	return out
}
