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

// taskPage is one page of tasks.
type taskPage struct {
	Filter *taskFilter
	States []string // all that there are
	Tabs   []stateTab
	Known  known
	Tasks  []*taskraftv1.Task
	First  string // address of the first page; empty on it
	Next   string // of the next one, if there is more
	Save   saveLinks

	SearchedTo uint64 // the search ran out of time at this id
	Warning    string
	counts     map[string]int // by state, without the archive; nil if they were not counted
}

// Still keeps a search of text or of the archive from being repeated with every change.
func (p *taskPage) Still() bool { return p.Filter.scans() || p.SearchedTo != 0 }

// newest returns the newest tasks that match a filter, without the archive.
func (h *Handler) newest(ctx context.Context, filter string, n int32) ([]*taskraftv1.Task, error) {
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
		return attemptRow{a.GetWorkerId(), coarse(time.Since(a.GetStartTime().AsTime())), a.GetStartTime()}
	}
	if n := len(t.GetEnded()); n > 0 {
		a := t.GetEnded()[n-1]
		return attemptRow{a.GetWorkerId(), span(a.GetEndTime().AsTime().Sub(a.GetStartTime().AsTime())), a.GetStartTime()}
	}
	return attemptRow{}
}

// stateTab leads to the matching tasks of one state, or of all.
type stateTab struct {
	To, Text string
	Count    string // of the tasks there; "" if they were not counted
	Here     bool
}

// mostCounted is how many tasks a table may have for a page to count matches in it. It takes a
// millisecond for each million.
const mostCounted = 5_000_000

func (h *Handler) taskList(r *http.Request) (string, any, error) {
	q := r.URL.Query()
	p := &taskPage{Filter: readTaskFilter(q), States: states, Known: h.known(r.Context())}
	p.Save = saveAs("tasks", p.Filter.query())
	resp, err := h.tasks.ListTasks(r.Context(), &taskraftv1.ListTasksRequest{
		PageSize: pageSize, PageToken: q.Get("page"), Filter: p.Filter.String(), Consistency: stale,
	})
	if err != nil {
		if status.Code(err) == codes.InvalidArgument && h.explain(r.Context(), p.Filter) {
			err = nil
		}
		p.Tabs = p.tabs()
		return "Tasks", p, err
	}
	p.Tasks, p.SearchedTo, p.Warning = resp.GetTasks(), resp.GetSearchedTo(), resp.GetWarning()
	p.counts = h.countByState(r.Context(), p.Filter)
	p.Tabs = p.tabs()
	if q.Get("page") != "" {
		p.First = address("ui/tasks", p.Filter.query())
	}
	if resp.GetNextPageToken() != "" {
		next := p.Filter.query()
		next.Set("page", resp.GetNextPageToken())
		p.Next = address("ui/tasks", next)
	}
	return "Tasks", p, nil
}

// explain asks the API for each field of a refused filter, and reports whether one is at fault.
func (h *Handler) explain(ctx context.Context, f *taskFilter) (found bool) {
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
	search := f.search(time.Now())
	h.table(ctx, func(m stateview.View) {
		if m.Size() > mostCounted || f.scans() {
			return
		}
		counts = make(map[string]int)
		for _, state := range states {
			search.States = []uint32{uint32(taskraftv1.TaskState_value[state])}
			counts[state] = m.Count(search)
			counts[""] += counts[state]
		}
	})
	return counts
}

// Archived reports whether the page lists a task from the archive.
func (p *taskPage) Archived() bool {
	return slices.ContainsFunc(p.Tasks, (*taskraftv1.Task).GetArchived)
}

// tabs are the states, with the number of matches in each. The archive is not counted, so a list with
// archived tasks has no numbers for finished states.
func (p *taskPage) tabs() []stateTab {
	f := p.Filter
	var out []stateTab
	for _, state := range append([]string{""}, states...) {
		q := f.query()
		q.Del("state")
		tab := stateTab{Text: "all", Here: len(f.States) == 0}
		if state != "" {
			q.Set("state", state)
			tab.Text, tab.Here = strings.ToLower(state), f.Has(state)
		}
		tab.To = address("ui/tasks", q)
		if p.counts != nil && (slices.Contains(living, state) || !p.Archived()) {
			tab.Count = number(p.counts[state])
		}
		out = append(out, tab)
	}
	return out
}
