package dashboard

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// entryCollapseThreshold is the number of rows above which a workflow's timeline collapses some
	// of them into summaries.
	entryCollapseThreshold = 40
	// entriesPerPage is the page size of a workflow's timeline when all its rows are shown.
	entriesPerPage = 200
	// maxTriesPerStep is the number of tries of one step above which they are collapsed, even when
	// the user has asked for all rows.
	maxTriesPerStep    = 200
	maxChildTasksRead  = 20 // child tasks whose own state and steps are shown
	maxChildStepsRead  = 20_000
	maxPublishedValues = 50
	maxChildDepth      = 3
	maxEntriesPerChild = 8
)

// workflowRowBuilder converts the entries of a workflow and of its child tasks to timeline rows.
type workflowRowBuilder struct {
	h                       *Handler
	ctx                     context.Context
	rootTask                *taskraftv1.Task
	unfolded                bool
	childBudget, stepBudget int // how many more child tasks, and steps of theirs, may be read
	rows                    []timelineRow
}

// newWorkflowTimeline lays out the timeline of a workflow. A long timeline is normally collapsed.
// With the query parameter all=N, it shows one page of the full timeline instead, starting at row
// N.
func (h *Handler) newWorkflowTimeline(r *http.Request, t *taskraftv1.Task, flow *timeline.Workflow) *timelineView {
	l := &timelineView{Life: flow.Life, Flow: flow, All: r.URL.Query().Has("all"), Count: len(flow.Entries)}
	var entries []timeline.Entry
	if l.All {
		from, _ := strconv.Atoi(r.URL.Query().Get("all")) // an invalid value selects the first page
		from = max(min(from, l.Count-1), 0)
		to := min(from+entriesPerPage, l.Count)
		entries = flow.Entries[from:to]
		if from > 0 {
			l.Earlier = entriesURL(t.GetId(), max(from-entriesPerPage, 0))
		}
		if to < l.Count {
			l.Later = entriesURL(t.GetId(), to)
			l.Last = entriesURL(t.GetId(), l.Count-entriesPerPage)
		}
	} else {
		entries = flow.Folded(entryCollapseThreshold)
		l.Hidden = l.Count - len(entries)
	}
	b := &workflowRowBuilder{h: h, ctx: r.Context(), rootTask: t, unfolded: l.All, childBudget: maxChildTasksRead, stepBudget: maxChildStepsRead}
	b.add(t, entries, 0, !l.All)
	l.setRows(b.rows)
	layOutWorkflowBars(l.Rows)
	for _, e := range flow.Entries {
		l.Hidden += len(e.Below) - len(e.WithFewTries().Below)
	}
	return l
}

func entriesURL(id uint64, from int) string {
	return fmt.Sprintf("ui/tasks/%d?all=%d#timeline", id, from)
}

// add appends a row for each of a task's timeline entries, followed by indented rows for the
// entry's details, such as the tries of a step. If nested is set, it also adds the steps of child
// tasks.
func (b *workflowRowBuilder) add(t *taskraftv1.Task, entries []timeline.Entry, depth int, nested bool) {
	for _, e := range entries {
		if !b.unfolded || len(e.Below) > maxTriesPerStep {
			e = e.WithFewTries()
		}
		row := timelineRow{Entry: e, Depth: min(depth, maxChildDepth+1)}
		row.Redo = e.Redo && t == b.rootTask
		if trace := parseStackTrace(e.Text); trace != nil && len(trace.Blocks) > 0 {
			row.Trace = trace
		}
		if t == b.rootTask {
			row.Value = stepValueBlock(t, &e)
		}
		if e.Kind == timeline.Fold {
			row.Unfold = entriesURL(t.GetId(), e.Position)
		}
		child := b.readChild(&e)
		if child != nil && child.GetFinishTime() == nil && e.Open {
			row.State = stateName(child.GetState())
			row.Doing = timeline.Activities(child, 0)
		}
		var below []timeline.Entry
		if child != nil && nested && depth < maxChildDepth {
			below = b.childEntries(child)
		}
		if len(below) > 0 {
			row.Doing = nil
		}
		b.rows = append(b.rows, row)
		b.add(t, e.Below, depth+1, false)
		b.add(child, below, depth+1, true)
	}
}

// readChild reads the child task that a row of the timeline refers to. It returns nil if there is
// no child, if the viewer may not see it, or if the page has reached maxChildTasksRead or
// maxChildStepsRead.
func (b *workflowRowBuilder) readChild(e *timeline.Entry) *taskraftv1.Task {
	if e.Task == 0 || !e.Redo || b.childBudget == 0 || b.stepBudget <= 0 {
		return nil
	}
	b.childBudget--
	child, err := b.h.getTask(b.ctx, e.Task)
	if err != nil {
		return nil
	}
	b.stepBudget -= len(child.GetSteps())
	return child
}

// childEntries returns the last steps and waits of a child task. The child's own page shows the
// rest.
func (b *workflowRowBuilder) childEntries(t *taskraftv1.Task) []timeline.Entry {
	flow := timeline.BuildWorkflow(t, timeline.Facts{ErrorsHidden: b.h.hidesErrors(b.ctx, t)}, time.Now())
	if flow == nil {
		return nil
	}
	entries := slices.DeleteFunc(flow.Entries, func(e timeline.Entry) bool { return e.Name == "" })
	earlier := len(entries) - maxEntriesPerChild
	if earlier <= 1 {
		return entries
	}
	rest := timeline.Part{Kind: timeline.Fold, From: entries[0].From, To: entries[earlier].From, What: formatNumber(earlier) + " earlier entries"}
	return append([]timeline.Entry{{Part: rest}}, entries[earlier:]...)
}

// stepValueBlock returns the text block for the result of a workflow step, or nil if the step has
// no result to show.
func stepValueBlock(t *taskraftv1.Task, e *timeline.Entry) (x *textBlock) {
	switch s := e.Step; {
	case len(s.GetResult()) > 0 && string(s.GetResult()) != "null":
		x = newValueBlock(s.GetName(), fmt.Sprintf("step-%d", e.Position), s.GetResult(), s.GetContentType())
	case s.GetResultBlob() != "" && !s.GetOmitted():
		x = newBlobBlock(s.GetName(), s.GetResultBlob(), s.GetContentType())
	default:
		return nil
	}
	x.To = fmt.Sprintf("ui/tasks/%d/%s", t.GetId(), x.Part)
	return x
}

// publishedValues returns text blocks for the current versions of the named values that a workflow
// has published for clients to query. flow may be nil.
func publishedValues(t *taskraftv1.Task, flow *timeline.Workflow) (out []*textBlock) {
	if flow == nil {
		return nil
	}
	for _, e := range flow.Values[:min(len(flow.Values), maxPublishedValues)] {
		x := stepValueBlock(t, &e)
		if x == nil { // the value is null, or the viewer may not read it
			x = &textBlock{Title: e.Name, Open: string(e.Step.GetResult())}
		}
		x.At = e.Step.GetTime()
		out = append(out, x)
	}
	return out
}

// Brief reports whether a text fits into one line of a table.
func (x *textBlock) Brief() bool {
	return x.Open != "" && !x.Cut && x.Folded == "" && len(x.Open) <= maxInlineJSONWidth && !strings.Contains(x.Open, "\n")
}

// layOutWorkflowBars places the bars of all rows on one time axis. Each interval between two bar
// edges gets a minimum width, so that a step of a second stays visible beside a wait of a week.
func layOutWorkflowBars(rows []timelineRow) {
	var edges []time.Time
	for i := range rows {
		edges = append(edges, rows[i].From, rows[i].To)
	}
	slices.SortFunc(edges, time.Time.Compare)
	edges = slices.CompactFunc(edges, time.Time.Equal)
	offsets := make([]float64, len(edges))
	for i := 1; i < len(edges); i++ {
		offsets[i] = offsets[i-1] + max(float64(edges[i].Sub(edges[i-1]))/float64(edges[len(edges)-1].Sub(edges[0])), 0.2/float64(len(edges)))
	}
	percent := func(t time.Time) float64 {
		i, _ := slices.BinarySearchFunc(edges, t, time.Time.Compare)
		return 99 * offsets[i] / max(offsets[len(offsets)-1], 1)
	}
	for i := range rows {
		row := &rows[i]
		x := percent(row.From)
		row.Bars = []timelineBar{{fmt.Sprintf("%.2f%%", x), fmt.Sprintf("%.2f%%", max(percent(row.To)-x, 1)), barClass(&row.Part)}}
	}
}

// barClass returns the CSS class for the bar in one row of a workflow's timeline. With the class
// "", the row gets a dot instead.
func barClass(p *timeline.Part) string {
	switch {
	case p.Kind == timeline.Moment:
		return ""
	case p.Kind == timeline.Wait && p.Bad, p.Open && p.Bad:
		return "wait held"
	case p.Kind == timeline.Wait, p.Kind == timeline.Fold && p.Cause == "":
		return "wait"
	}
	return "run " + attemptClass(p)
}

// workflowSummary returns the nonzero counts of a workflow's steps, child tasks and failures as
// phrases.
func workflowSummary(w *timeline.Workflow) (counts []string) {
	count := func(n int, singular, pluralForm string) {
		switch {
		case n == 1:
			counts = append(counts, "1 "+singular)
		case n > 1:
			counts = append(counts, formatNumber(n)+" "+pluralForm)
		}
	}
	count(w.Steps, "step", "steps")
	count(w.Children, "child task", "child tasks")
	count(w.FailedTries, "failed try", "failed tries")
	count(w.FailedAttempts, "failed attempt", "failed attempts")
	return counts
}
