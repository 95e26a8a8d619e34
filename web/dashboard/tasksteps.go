package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/explain/tasklife"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	entriesShown    = 40  // of a workflow, before the others are folded
	entriesPerPage  = 200 // when none are
	triesPerStep    = 200 // the same
	childrenRead    = 20  // child tasks whose own state and steps are shown
	childStepsRead  = 20_000
	valuesShown     = 50
	deepestChild    = 3
	entriesOfAChild = 8
)

// workflowRows turns the entries of a workflow, and of its child tasks, into rows.
type workflowRows struct {
	h               *Handler
	ctx             context.Context
	page            *taskraftv1.Task
	unfolded        bool
	children, steps int // how many may still be read
	rows            []lifeRow
}

// workflowLine lays out the timeline of a workflow. With the parameter all, it is a page of the entries from that position on.
func (h *Handler) workflowLine(r *http.Request, t *taskraftv1.Task, flow *tasklife.Workflow) *lifeLine {
	l := &lifeLine{Life: flow.Life, Flow: flow, All: r.URL.Query().Has("all"), Count: len(flow.Entries)}
	var entries []tasklife.Entry
	if l.All {
		from, _ := strconv.Atoi(r.URL.Query().Get("all")) // anything else is the first page
		from = max(min(from, l.Count-1), 0)
		to := min(from+entriesPerPage, l.Count)
		entries = flow.Entries[from:to]
		if from > 0 {
			l.Earlier = entriesLink(t.GetId(), max(from-entriesPerPage, 0))
		}
		if to < l.Count {
			l.Later = entriesLink(t.GetId(), to)
			l.Last = entriesLink(t.GetId(), l.Count-entriesPerPage)
		}
	} else {
		entries = flow.Folded(entriesShown)
		l.Hidden = l.Count - len(entries)
	}
	b := &workflowRows{h: h, ctx: r.Context(), page: t, unfolded: l.All, children: childrenRead, steps: childStepsRead}
	b.add(t, entries, 0, !l.All)
	l.setRows(b.rows)
	drawOverlapping(l.Rows)
	for _, e := range flow.Entries {
		l.Hidden += len(e.Below) - len(e.WithFewTries().Below)
	}
	return l
}

func entriesLink(id uint64, from int) string {
	return fmt.Sprintf("ui/tasks/%d?all=%d#timeline", id, from)
}

// add adds entries of a task, with what is below them. nested includes the steps of child tasks.
func (b *workflowRows) add(t *taskraftv1.Task, entries []tasklife.Entry, depth int, nested bool) {
	for _, e := range entries {
		if !b.unfolded || len(e.Below) > triesPerStep {
			e = e.WithFewTries()
		}
		row := lifeRow{Entry: e, Depth: min(depth, deepestChild+1)}
		row.Redo = e.Redo && t == b.page
		if trace := traceOf(e.Text); trace != nil && len(trace.Blocks) > 0 {
			row.Trace = trace
		}
		if t == b.page {
			row.Value = stepText(t, &e)
		}
		if e.Kind == tasklife.Fold {
			row.Unfold = entriesLink(t.GetId(), e.Position)
		}
		child := b.child(&e)
		if child != nil && child.GetFinishTime() == nil && e.Open {
			row.State = state(child.GetState())
			row.Doing = tasklife.Activities(child, 0)
		}
		var below []tasklife.Entry
		if child != nil && nested && depth < deepestChild {
			below = b.stepsOfChild(child)
		}
		if len(below) > 0 {
			row.Doing = nil
		}
		b.rows = append(b.rows, row)
		b.add(t, e.Below, depth+1, false)
		b.add(child, below, depth+1, true)
	}
}

// child reads the child task of an entry. It returns nil if there is none, the viewer may not see it, or the page has read enough.
func (b *workflowRows) child(e *tasklife.Entry) *taskraftv1.Task {
	if e.Task == 0 || !e.Redo || b.children == 0 || b.steps <= 0 {
		return nil
	}
	b.children--
	child, err := b.h.taskNow(b.ctx, e.Task)
	if err != nil {
		return nil
	}
	b.steps -= len(child.GetSteps())
	return child
}

// stepsOfChild returns the last steps and waits of a child task. Its own page has the rest.
func (b *workflowRows) stepsOfChild(t *taskraftv1.Task) []tasklife.Entry {
	flow := tasklife.BuildWorkflow(t, tasklife.Facts{ErrorsHidden: b.h.hidesErrors(b.ctx, t)}, time.Now())
	if flow == nil {
		return nil
	}
	entries := slices.DeleteFunc(flow.Entries, func(e tasklife.Entry) bool { return e.Name == "" })
	earlier := len(entries) - entriesOfAChild
	if earlier <= 1 {
		return entries
	}
	rest := tasklife.Part{Kind: tasklife.Fold, From: entries[0].From, To: entries[earlier].From, What: number(earlier) + " earlier entries"}
	return append([]tasklife.Entry{{Part: rest}}, entries[earlier:]...)
}

// stepText returns the value of an entry of a task, or nil.
func stepText(t *taskraftv1.Task, e *tasklife.Entry) (x *text) {
	switch s := e.Step; {
	case len(s.GetResult()) > 0 && string(s.GetResult()) != "null":
		x = valueText(s.GetName(), fmt.Sprintf("step-%d", e.Position), s.GetResult(), s.GetContentType())
	case s.GetResultBlob() != "" && !s.GetOmitted():
		x = blobText(s.GetName(), s.GetResultBlob(), s.GetContentType())
	default:
		return nil
	}
	x.To = fmt.Sprintf("ui/tasks/%d/%s", t.GetId(), x.Part)
	return x
}

// publishedValues returns the current values of a workflow, which may be nil.
func publishedValues(t *taskraftv1.Task, flow *tasklife.Workflow) (out []*text) {
	if flow == nil {
		return nil
	}
	for _, e := range flow.Values[:min(len(flow.Values), valuesShown)] {
		x := stepText(t, &e)
		if x == nil { // it is null, or the viewer may not read it
			x = &text{Title: e.Name, Open: string(e.Step.GetResult())}
		}
		x.At = e.Step.GetTime()
		out = append(out, x)
	}
	return out
}

// Brief reports whether a text fits into a line of a table.
func (x *text) Brief() bool {
	return x.Open != "" && !x.Cut && x.Folded == "" && len(x.Open) <= inlineWidth && !strings.Contains(x.Open, "\n")
}

// drawOverlapping places the bars on one axis. Each interval between two bar ends has a least width, so that a
// step of a second stays visible beside a wait of a week.
func drawOverlapping(rows []lifeRow) {
	var ends []time.Time
	for i := range rows {
		ends = append(ends, rows[i].From, rows[i].To)
	}
	slices.SortFunc(ends, time.Time.Compare)
	ends = slices.CompactFunc(ends, time.Time.Equal)
	at := make([]float64, len(ends))
	for i := 1; i < len(ends); i++ {
		at[i] = at[i-1] + max(float64(ends[i].Sub(ends[i-1]))/float64(ends[len(ends)-1].Sub(ends[0])), 0.2/float64(len(ends)))
	}
	percent := func(t time.Time) float64 {
		i, _ := slices.BinarySearchFunc(ends, t, time.Time.Compare)
		return 99 * at[i] / max(at[len(at)-1], 1)
	}
	for i := range rows {
		row := &rows[i]
		x := percent(row.From)
		row.Bars = []bar{{fmt.Sprintf("%.2f%%", x), fmt.Sprintf("%.2f%%", max(percent(row.To)-x, 1)), barClass(&row.Part)}}
	}
}

// barClass returns the colour of a workflow's entry; "" draws a dot.
func barClass(p *tasklife.Part) string {
	switch {
	case p.Kind == tasklife.Moment:
		return ""
	case p.Kind == tasklife.Wait && p.Bad, p.Open && p.Bad:
		return "wait held"
	case p.Kind == tasklife.Wait, p.Kind == tasklife.Fold && p.Cause == "":
		return "wait"
	}
	return "run " + classOf(p)
}

// workflowSummary counts what a workflow has done.
func workflowSummary(w *tasklife.Workflow) (counts []string) {
	count := func(n int, one, many string) {
		switch {
		case n == 1:
			counts = append(counts, "1 "+one)
		case n > 1:
			counts = append(counts, number(n)+" "+many)
		}
	}
	count(w.Steps, "step", "steps")
	count(w.Children, "child task", "child tasks")
	count(w.FailedTries, "failed try", "failed tries")
	count(w.FailedAttempts, "failed attempt", "failed attempts")
	return counts
}
