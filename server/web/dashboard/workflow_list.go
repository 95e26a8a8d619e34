package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// workflowTab is a tab of the workflow list, with the states that it selects.
type workflowTab struct {
	name   string
	states []string
}

var workflowTabs = []workflowTab{
	{"unfinished", unfinishedStates}, {"dead", []string{"DEAD"}}, {"succeeded", []string{"SUCCEEDED"}}, {"cancelled", []string{"CANCELLED"}},
}

// workflowListPage is one page of the workflows that are not child tasks, newest first.
type workflowListPage struct {
	Tabs        []stateTab
	Tab         string
	Queue, Kind string
	Rows        []workflowRow
	First, Next string // the URLs of the first and next page
}

type workflowRow struct {
	*taskraftv1.Task
	Doing []timeline.Part
	// Unread has the names of signals that have arrived, but that the workflow's handler has not
	// read yet.
	Unread []string
}

// Took returns the time from the submit until the workflow finished, or until now.
func (r workflowRow) Took() string {
	if end := r.GetFinishTime(); end != nil {
		return formatTotalDuration(end.AsTime().Sub(r.GetSubmitTime().AsTime()))
	}
	return formatCoarseDuration(time.Since(r.GetSubmitTime().AsTime()))
}

func (h *Handler) loadWorkflowList(r *http.Request) (string, any, error) {
	q := r.URL.Query()
	tab := workflowTabs[max(slices.IndexFunc(workflowTabs, func(t workflowTab) bool { return t.name == q.Get("show") }), 0)]
	p := &workflowListPage{Tab: tab.name, Queue: strings.TrimSpace(q.Get("queue")), Kind: strings.TrimSpace(q.Get("kind"))}
	for _, t := range workflowTabs {
		p.Tabs = append(p.Tabs, stateTab{To: p.tabURL(t.name, 0), Text: t.name, Here: t.name == tab.name})
	}
	// Make a trivial API call, so that a viewer who may not list tasks gets the API's error.
	if _, err := h.newestTasks(r.Context(), "id<=1", 1); err != nil {
		return "", nil, err
	}
	before, _ := strconv.ParseUint(q.Get("before"), 10, 64) // an invalid value selects the first page
	if before != 0 {
		p.First = p.tabURL(tab.name, 0)
	}
	filter := &fsmpb.TaskFilter{Queue: p.Queue, Kind: p.Kind}
	for _, name := range tab.states {
		filter.States = append(filter.States, uint32(taskraftv1.TaskState_value[name]))
	}
	var running map[uint64][]*taskraftv1.RunningStep
	if tab.name == workflowTabs[0].name {
		running = h.runningSteps(r, p, before)
	}
	err := h.findWorkflows(r.Context(), p, filter, before, running)
	return "Workflows", p, err
}

func (p *workflowListPage) tabURL(tab string, before uint64) string {
	q := url.Values{"show": {tab}}
	if p.Queue != "" {
		q.Set("queue", p.Queue)
	}
	if p.Kind != "" {
		q.Set("kind", p.Kind)
	}
	if before != 0 {
		q.Set("before", strconv.FormatUint(before, 10))
	}
	return pageURL("ui/workflows", q)
}

// workflowCandidate is a task that the state shows to be a workflow.
type workflowCandidate struct {
	id       uint64
	children int // the number of unfinished child tasks
}

// findWorkflows fills a page with the workflows whose ids are below before.
func (h *Handler) findWorkflows(ctx context.Context, p *workflowListPage, filter *fsmpb.TaskFilter, before uint64, running map[uint64][]*taskraftv1.RunningStep) error {
	found := h.indexedWorkflows(ctx, filter, before)
	var nextID uint64 // the newest workflow that is left for the next page
	if len(found) > pageSize {
		found, nextID = found[:pageSize], found[pageSize].id
	}
	for id, steps := range running {
		if steps != nil && id > nextID && !slices.ContainsFunc(found, func(c workflowCandidate) bool { return c.id == id }) {
			found = append(found, workflowCandidate{id: id})
		}
	}
	slices.SortFunc(found, func(a, b workflowCandidate) int { return cmp.Compare(b.id, a.id) })
	for _, c := range found {
		if len(p.Rows) == pageSize {
			nextID = c.id
			break
		}
		if err := h.addWorkflow(ctx, p, c, running[c.id]); err != nil {
			return err
		}
	}
	if nextID != 0 {
		p.Next = p.tabURL(p.Tab, nextID+1)
	}
	return nil
}

// indexedWorkflows returns up to one more than a page of the workflows that have a history or
// waits, newest first. It releases the state's lock between large histories.
func (h *Handler) indexedWorkflows(ctx context.Context, filter *fsmpb.TaskFilter, before uint64) (found []workflowCandidate) {
	for more := true; more && len(found) <= pageSize; {
		more = false
		h.readState(ctx, func(m stateview.View) {
			for t := range takeFirst(m.Sample().Find(filter, before, fsm.Workflows()), pageSize+1-len(found)) {
				before, more = t.ID, true
				found = append(found, workflowCandidate{t.ID, len(t.Steps().Calls)})
			}
		})
	}
	return found
}

// addWorkflow adds the row of a workflow, unless it is a child task. It reads the task through the
// API, so that the row has only what the viewer may see.
func (h *Handler) addWorkflow(ctx context.Context, p *workflowListPage, c workflowCandidate, running []*taskraftv1.RunningStep) error {
	tasks, err := h.newestTasks(ctx, fmt.Sprintf("id>=%d id<=%d", c.id, c.id), 1)
	if err != nil || len(tasks) == 0 || tasks[0].GetCaller() != 0 {
		return err
	}
	t := tasks[0]
	if t.GetAttempt() != nil && len(t.GetRunningSteps()) == 0 {
		t.RunningSteps = running
	}
	p.Rows = append(p.Rows, workflowRow{Task: t, Doing: timeline.Activities(t, c.children), Unread: timeline.UnreadSignals(t)})
	return nil
}

// runningSteps asks the leader for the running steps of the newest running tasks on a page, keyed
// by task id. Until a workflow has recorded its first step, a running step is the only sign that
// the task is a workflow.
func (h *Handler) runningSteps(r *http.Request, p *workflowListPage, before uint64) map[uint64][]*taskraftv1.RunningStep {
	filter := "state=RUNNING,STOPPING"
	if p.Queue != "" {
		filter += " queue=" + strconv.Quote(p.Queue)
	}
	if p.Kind != "" {
		filter += " kind=" + strconv.Quote(p.Kind)
	}
	if before > 1 {
		filter += fmt.Sprint(" id<=", before-1)
	}
	out := make(map[uint64][]*taskraftv1.RunningStep)
	for _, t := range h.fetchTaskProgress(r, filter) {
		out[t.GetId()] = t.GetRunningSteps()
	}
	return out
}
