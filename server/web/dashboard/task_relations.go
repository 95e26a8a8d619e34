package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxNodesPerGroup is the number of tasks that are drawn for each kind of relation. The others
	// are counted, and listed on request.
	maxNodesPerGroup = 6
	// nearbyIDRange is the number of task ids next to a task that are scanned for its dependents.
	nearbyIDRange = 2048
)

// taskRelations has the direct predecessors and successors of a task.
type taskRelations struct {
	Before, After []relationGroup
	Batch         *taskBatchView
	// SearchedTo is the last id that was scanned for dependents that no longer wait, or 0 if there is
	// no newer task.
	SearchedTo uint64
}

// relationGroup is a set of tasks that have the same relation to a task.
type relationGroup struct {
	Title  string
	Nodes  []taskNode
	Others string    // the counts, by state, of the tasks that are not drawn
	All    string    // the URL that lists those tasks
	Range  listRange // set instead of Others and All if the URL has asked for the list
}

// taskNode is a related task, or a callback that has not been submitted yet.
type taskNode struct {
	ID          uint64 // the task id; 0 for a callback that is not submitted yet
	Name, State string
}

// Any reports whether there is anything to draw.
func (r *taskRelations) Any() bool { return len(r.Before)+len(r.After) > 0 || r.Batch != nil }

// relationBuilder collects the relations of a task. It may be used only during the read of the
// state that supplied m.
type relationBuilder struct {
	m stateview.View
	taskRelations
	// paging selects the tasks of each group if listAll is set, and has the URL that sets it.
	paging  listPaging
	listAll bool
}

// displayName returns the command line of a command task, and the kind of any other task.
func displayName(kind string, payload []byte) string {
	return cmp.Or(cmdline.FromPayload(kind, payload), kind)
}

// loadRelations finds the tasks that are related to t. With the query parameter "related", it lists
// a page of each group instead of the first few tasks.
func (h *Handler) loadRelations(r *http.Request, t *taskraftv1.Task) *taskRelations {
	ctx := r.Context()
	followUps := h.findFollowUps(ctx, t)
	b := relationBuilder{paging: newListPaging(r, pageSize), listAll: r.URL.Query().Has("related")}
	b.paging.query.Set("related", "all")
	b.paging.anchor = "#related"
	h.readState(ctx, func(m stateview.View) {
		b.m = m
		b.addPredecessors(t)
		b.addSuccessors(t, followUps)
	})
	if t.GetBatch() != 0 {
		b.Batch = h.loadTaskBatch(ctx, t)
	}
	return &b.taskRelations
}

// taskState returns a task's state in lower case. It returns "removed" if the task's record no
// longer exists, and "restricted" if the viewer may not see the task.
func (b *relationBuilder) taskState(id uint64) string {
	switch t, known := b.m.Task(id); {
	case t != nil:
		return strings.ToLower(t.State.String())
	case known:
		return "removed"
	}
	return "restricted"
}

// newNode returns the node for a task id.
func (b *relationBuilder) newNode(id uint64) taskNode {
	t, _ := b.m.Task(id)
	if t == nil {
		return taskNode{ID: id, State: b.taskState(id)}
	}
	return taskNode{id, revealInvisible(displayName(t.Kind, t.Payload)), b.taskState(id)}
}

// selectNodes returns the items of a group that the page draws and those that it only counts. It
// sets the group's links to the other items.
func selectNodes[T any](b *relationBuilder, g *relationGroup, all []T) (drawn, counted []T) {
	if b.listAll {
		drawn, g.Range = paginate(all, b.paging, "tasks")
		return drawn, nil
	}
	g.All = b.paging.link(0)
	n := min(len(all), maxNodesPerGroup)
	return all[:n], all[n:]
}

// newGroup returns a group of related tasks. It lists some of them individually, unsuccessful ones
// first, and counts the rest by state. It reorders ids.
func (b *relationBuilder) newGroup(title string, ids []uint64) relationGroup {
	g := relationGroup{Title: title}
	rest := make(map[string]int)
	states := make(map[uint64]string, len(ids))
	for _, id := range ids {
		states[id] = b.taskState(id)
	}
	rank := func(id uint64) int {
		return slices.Index([]string{"dead", "cancelled", "stopping", "running", "ready", "scheduled", "removed", "restricted", "succeeded"}, states[id])
	}
	slices.SortStableFunc(ids, func(a, b uint64) int { return rank(a) - rank(b) })
	drawn, counted := selectNodes(b, &g, ids)
	for _, id := range drawn {
		g.Nodes = append(g.Nodes, b.newNode(id))
	}
	for _, id := range counted {
		rest[states[id]]++
	}
	var counts []string
	for state, n := range rest {
		counts = append(counts, formatNumber(n)+" "+state)
	}
	slices.Sort(counts)
	g.Others = strings.Join(counts, ", ")
	return g
}

// addPredecessors adds a task's dependencies, the task that submitted it, and its broadcast.
func (b *relationBuilder) addPredecessors(t *taskraftv1.Task) {
	add := func(title string, ids ...uint64) {
		if len(ids) > 0 && ids[0] != 0 {
			b.Before = append(b.Before, b.newGroup(title, ids))
		}
	}
	title := "Dependencies"
	if t.GetWaitsFor() > 0 {
		title = fmt.Sprintf("Waiting for %d of", t.GetWaitsFor())
	}
	add(title, slices.Clone(t.GetSpec().GetAfter())...)
	add("Submitted by", t.GetFollows())
	add("Part of the broadcast", t.GetTargetOf().GetBroadcast())
}

// addSuccessors adds a task's broadcast targets, child tasks, dependents, follow-ups and pending
// callbacks.
func (b *relationBuilder) addSuccessors(t *taskraftv1.Task, followUps []uint64) {
	var called, waiting, targets []uint64
	if t.GetBroadcast() != nil {
		for target := range b.m.Targets(t.GetId()) {
			targets = append(targets, target.ID)
		}
	}
	for _, s := range t.GetSteps() {
		if s.GetTask() != 0 && !s.GetPassesOn() {
			called = append(called, s.GetTask())
		}
	}
	for _, w := range t.GetWaits() {
		if w.GetTask() != 0 {
			called = append(called, w.GetTask())
		}
	}
	for child := range b.m.AwaitedBy(t.GetId()) {
		waiting = append(waiting, child.ID)
	}
	for other := range b.m.Sample().Find(&fsmpb.TaskFilter{First: t.GetId()}, t.GetId()+nearbyIDRange, fsm.Dependents()) {
		if slices.ContainsFunc(other.Extras.After, func(p fsm.Parent) bool { return p.Task == t.GetId() }) {
			waiting = append(waiting, other.ID)
		}
	}
	for range takeFirst(b.m.Find(&fsmpb.TaskFilter{First: t.GetId() + nearbyIDRange}, 0), 1) {
		b.SearchedTo = t.GetId() + nearbyIDRange - 1
	}
	slices.Sort(waiting)
	for _, g := range []struct {
		title string
		ids   []uint64
	}{{"For each worker", targets}, {"Child tasks", called}, {"Dependents", slices.Compact(waiting)}, {"Submitted by this task", followUps}} {
		if ids := slices.DeleteFunc(g.ids, func(id uint64) bool { return g.title == "Submitted by this task" && slices.Contains(called, id) }); len(ids) > 0 {
			b.After = append(b.After, b.newGroup(g.title, ids))
		}
	}
	onSuccess, onDead := t.GetSpec().GetOnSuccess(), t.GetSpec().GetOnDead()
	if t.GetState() == taskraftv1.TaskState_SUCCEEDED {
		onSuccess, onDead = nil, nil
	}
	for _, g := range []struct {
		title string
		specs []*taskraftv1.TaskSpec
	}{{"Callbacks on success", onSuccess}, {"Callbacks on permanent failure", onDead}, {"Callbacks on every ending", t.GetSpec().GetFollowUp()}} {
		if len(g.specs) == 0 {
			continue
		}
		x := relationGroup{Title: g.title}
		drawn, counted := selectNodes(b, &x, g.specs)
		for _, s := range drawn {
			x.Nodes = append(x.Nodes, taskNode{Name: revealInvisible(cmp.Or(displayName(s.GetKind(), s.GetPayload()), s.GetQueue())), State: "later"})
		}
		if len(counted) > 0 {
			x.Others = formatNumber(len(counted)) + " more"
		}
		b.After = append(b.After, x)
	}
}

// findFollowUps returns the ids of the tasks that were submitted as follow-ups of t. A follow-up is
// submitted by the log entry that finishes t or one of its attempts. The search therefore looks for
// tasks whose submit time equals one of those finish times.
func (h *Handler) findFollowUps(ctx context.Context, t *taskraftv1.Task) (ids []uint64) {
	endTimes := []*timestamppb.Timestamp{t.GetFinishTime()}
	for _, a := range t.GetEnded() {
		endTimes = append(endTimes, a.GetEndTime())
	}
	seen := make(map[int64]bool)
	for _, end := range endTimes {
		if end == nil || seen[end.AsTime().UnixNano()] {
			continue
		}
		seen[end.AsTime().UnixNano()] = true
		at := end.AsTime().UTC()
		filter := fmt.Sprintf("archived=false time>=%s time<%s", at.Format(time.RFC3339Nano), at.Add(1).Format(time.RFC3339Nano))
		tasks, err := readAllPages(func(token string) ([]*taskraftv1.Task, string, error) {
			resp, err := h.tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{PageSize: 1000, PageToken: token, Filter: filter, Consistency: stale})
			return resp.GetTasks(), resp.GetNextPageToken(), err
		})
		if err != nil {
			return ids // the page is still useful without the follow-ups
		}
		for _, x := range tasks {
			if x.GetFollows() == t.GetId() {
				ids = append(ids, x.GetId())
			}
		}
	}
	slices.Sort(ids)
	return ids
}
