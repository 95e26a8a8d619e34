package dashboard

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/stateview"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// nodesShown is how many tasks of a kind are drawn; the others are counted.
	nodesShown = 6
	// nearby is how many tasks behind one are looked through for those that came after it.
	nearby = 2048
)

// relations are the tasks before and after one: each is a step further.
type relations struct {
	Before, After []group
	Batch         *batchOf
}

// group is tasks that are related to one in the same way.
type group struct {
	Title  string
	Nodes  []node
	Others string // that are not drawn, counted by state
}

// node is a task, or what will be one.
type node struct {
	ID          uint64 // 0: it is none yet
	Name, State string
}

// Any reports whether there is anything to draw.
func (r *relations) Any() bool { return len(r.Before)+len(r.After) > 0 || r.Batch != nil }

// family collects relations while the table may be read.
type family struct {
	m stateview.View
	relations
}

// nameOf is what people know a task by: the line of a program, else its kind.
func nameOf(kind string, payload []byte) string {
	return cmp.Or(cmdline.FromPayload(kind, payload), kind)
}

// relations finds the tasks around one.
func (h *Handler) relations(ctx context.Context, t *taskraftv1.Task) *relations {
	followUps := h.followUps(ctx, t)
	var f family
	h.table(ctx, func(m stateview.View) {
		f.m = m
		f.before(t)
		f.after(t, followUps)
	})
	if t.GetBatch() != 0 {
		f.Batch = h.batchOf(ctx, t)
	}
	return &f.relations
}

// state is that of a task; nobody knows how one has ended whose record is removed.
func (f *family) state(id uint64) string {
	switch t, known := f.m.Task(id); {
	case t != nil:
		return strings.ToLower(t.State.String())
	case known:
		return "removed"
	}
	return "restricted"
}

// node describes a task.
func (f *family) node(id uint64) node {
	t, _ := f.m.Task(id)
	if t == nil {
		return node{ID: id, State: f.state(id)}
	}
	return node{id, visible(nameOf(t.Kind, t.Payload)), f.state(id)}
}

// group draws the first tasks, those that did not succeed before the others, and counts the rest.
func (f *family) group(title string, ids []uint64) group {
	g, rest, states := group{Title: title}, make(map[string]int), make(map[uint64]string, len(ids))
	for _, id := range ids {
		states[id] = f.state(id)
	}
	rank := func(id uint64) int {
		return slices.Index([]string{"dead", "cancelled", "stopping", "running", "ready", "scheduled", "removed", "restricted", "succeeded"}, states[id])
	}
	slices.SortStableFunc(ids, func(a, b uint64) int { return rank(a) - rank(b) })
	for i, id := range ids {
		if i < nodesShown {
			g.Nodes = append(g.Nodes, f.node(id))
		} else {
			rest[states[id]]++
		}
	}
	var words []string
	for state, n := range rest {
		words = append(words, number(n)+" "+state)
	}
	slices.Sort(words)
	g.Others = strings.Join(words, ", ")
	return g
}

// before is what led to a task.
func (f *family) before(t *taskraftv1.Task) {
	add := func(title string, ids ...uint64) {
		if len(ids) > 0 && ids[0] != 0 {
			f.Before = append(f.Before, f.group(title, ids))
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

// after is what a task led to, or will.
func (f *family) after(t *taskraftv1.Task, followUps []uint64) {
	var called, waiting, targets []uint64
	if t.GetBroadcast() != nil {
		for target := range f.m.Targets(t.GetId()) {
			targets = append(targets, target.ID)
		}
	}
	for _, s := range t.GetSteps() {
		if s.GetTask() != 0 {
			called = append(called, s.GetTask())
		}
	}
	for _, w := range t.GetWaits() {
		if w.GetTask() != 0 {
			called = append(called, w.GetTask())
		}
	}
	for child := range f.m.AwaitedBy(t.GetId()) {
		waiting = append(waiting, child.ID)
	}
	for other := range f.m.Sample().TasksBefore(t.GetId() + nearby) {
		if other.ID <= t.GetId() {
			break
		}
		if x := other.Extras; x != nil && slices.ContainsFunc(x.After, func(p fsm.Parent) bool { return p.Task == t.GetId() }) {
			waiting = append(waiting, other.ID)
		}
	}
	slices.Sort(waiting)
	for _, g := range []struct {
		title string
		ids   []uint64
	}{{"For each worker", targets}, {"Called", called}, {"Dependents", slices.Compact(waiting)}, {"Submitted by this task", followUps}} {
		if ids := slices.DeleteFunc(g.ids, func(id uint64) bool { return g.title == "Submitted by this task" && slices.Contains(called, id) }); len(ids) > 0 {
			f.After = append(f.After, f.group(g.title, ids))
		}
	}
	for _, g := range []struct {
		title string
		specs []*taskraftv1.TaskSpec
	}{{"Callbacks on success", t.GetSpec().GetOnSuccess()}, {"Callbacks on permanent failure", t.GetSpec().GetOnDead()}} {
		if len(g.specs) == 0 || t.GetState() == taskraftv1.TaskState_SUCCEEDED {
			continue
		}
		x := group{Title: g.title}
		for _, s := range g.specs[:min(len(g.specs), nodesShown)] {
			x.Nodes = append(x.Nodes, node{Name: visible(cmp.Or(nameOf(s.GetKind(), s.GetPayload()), s.GetQueue())), State: "later"})
		}
		if n := len(g.specs) - nodesShown; n > 0 {
			x.Others = number(n) + " more"
		}
		f.After = append(f.After, x)
	}
}

// followUps finds the tasks that were submitted when one ended: in the same entry of the log, and so
// at the same time.
func (h *Handler) followUps(ctx context.Context, t *taskraftv1.Task) (ids []uint64) {
	ends := []*timestamppb.Timestamp{t.GetFinishTime()}
	for _, a := range t.GetEnded() {
		ends = append(ends, a.GetEndTime())
	}
	seen := make(map[int64]bool)
	for _, end := range ends {
		if end == nil || seen[end.AsTime().UnixNano()] {
			continue
		}
		seen[end.AsTime().UnixNano()] = true
		at := end.AsTime().UTC()
		resp, err := h.tasks.ListTasks(ctx, &taskraftv1.ListTasksRequest{
			PageSize: 1000, Consistency: stale, Filter: fmt.Sprintf("archived=false time>=%s time<%s", at.Format(time.RFC3339Nano), at.Add(1).Format(time.RFC3339Nano)),
		})
		if err != nil {
			return ids // the page is of use without them
		}
		for _, x := range resp.GetTasks() {
			if x.GetFollows() == t.GetId() {
				ids = append(ids, x.GetId())
			}
		}
	}
	slices.Sort(ids)
	return ids
}
