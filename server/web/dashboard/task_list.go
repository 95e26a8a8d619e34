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
	"github.com/taskraft/taskraft/server/web/problem"
)

// taskListPage is one page of the task list.
type taskListPage struct {
	Filter *taskFilter
	States []string // all task states
	Tabs   []stateTab
	// Reasons has a tab for each reason why tasks are SCHEDULED, in a list of such tasks.
	Reasons []stateTab
	Known   autocompleteLists
	Tasks   []*taskraftv1.Task
	First   string // the URL of the first page; "" on that page
	Next    string // the URL of the next page, if any
	Save    downloadLinks

	SearchedTo uint64 // the id at which the search timed out
	Warning    string
	// counts has the number of matching tasks in each state, excluding archived ones. It is nil if
	// they were not counted.
	counts map[string]int
}

// Still disables automatic refresh for a search of text or of the archive, which is too expensive
// to repeat at every change.
func (p *taskListPage) Still() bool { return p.Filter.requiresScan() || p.SearchedTo != 0 }

// newestTasks returns the n newest tasks that match a filter, without the archive.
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

// stateTab is a link to the matching tasks of one state, or of all states.
type stateTab struct {
	To, Text string
	Count    string // the number of matches; "" if not counted
	Here     bool
}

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
	p.Tasks = resp.GetTasks()
	p.SearchedTo = resp.GetSearchedTo()
	p.Warning = resp.GetWarning()
	p.counts = h.countByState(r.Context(), p.Filter)
	p.Tabs = p.tabs()
	p.Reasons = h.reasonTabs(r.Context(), p)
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

// findFilterFaults tests each term of a rejected filter with the API, and sets the Fault of each
// invalid field. It reports whether it has found any.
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

// countByState counts the matches in each state, with the total under the key "". It returns nil if
// the filter requires a scan. It takes the state's lock for one count at a time, because a count
// among many millions of tasks takes about a millisecond.
func (h *Handler) countByState(ctx context.Context, f *taskFilter) map[string]int {
	if f.requiresScan() {
		return nil
	}
	search := f.toStateFilter(time.Now())
	counts := make(map[string]int)
	for _, state := range taskStates {
		search.States = []uint32{uint32(taskraftv1.TaskState_value[state])}
		h.readState(ctx, func(m stateview.View) { counts[state] = m.Count(search) })
		counts[""] += counts[state]
	}
	return counts
}

// Archived reports whether the page lists a task from the archive.
func (p *taskListPage) Archived() bool {
	return slices.ContainsFunc(p.Tasks, (*taskraftv1.Task).GetArchived)
}

// tabs returns a tab for each state, with its number of matches. The archive is not counted, so a
// list with archived tasks shows no numbers for the finished states.
func (p *taskListPage) tabs() []stateTab {
	f := p.Filter
	var out []stateTab
	for _, state := range append([]string{""}, taskStates...) {
		q := f.query()
		q.Del("state")
		q.Del("scheduled_for")
		tab := stateTab{Text: "all", Here: len(f.States) == 0}
		if state != "" {
			q.Set("state", state)
			tab.Text, tab.Here = strings.ToLower(state), f.Has(state)
		}
		tab.To = pageURL("ui/tasks", q)
		// With a reason in the filter, the counts cover only that reason, but the tabs drop it.
		if p.counts != nil && f.value("scheduled_for") == "" && (slices.Contains(unfinishedStates, state) || !p.Archived()) {
			tab.Count = formatNumber(p.counts[state])
		}
		out = append(out, tab)
	}
	return out
}
