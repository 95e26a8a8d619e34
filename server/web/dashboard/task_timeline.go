package dashboard

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/taskraft/taskraft/internal/explain/timeline"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// rowCollapseThreshold is roughly the number of rows above which similar rows of a timeline are
	// collapsed into one.
	rowCollapseThreshold = 20
	// minBarFraction is the minimum width of a bar, as a fraction of the timeline's width, so that
	// short periods stay visible.
	minBarFraction = 0.025
	// maxFoldedBars is roughly the number of attempts that are drawn in a row that summarizes many
	// attempts.
	maxFoldedBars = 120
)

// timelineView is a task's timeline as a table with a bar chart in each row.
type timelineView struct {
	*timeline.Life
	Flow    *timeline.Workflow // nil unless the task is a workflow
	Rows    []timelineRow
	Count   int           // the number of rows before similar ones are collapsed
	Lane    []timelineBar // the bars of all rows, for the overview above the table
	Hidden  int           // the number of rows that are hidden by collapsing
	All     bool          // no rows are collapsed
	Reading bool          // not all events have been read yet
	Uneven  bool          // some bars are drawn wider than to scale

	Earlier, Later, Last string // the URLs of a workflow's other entries
}

// timelineRow is one row of a task's timeline: a period or an instant, such as an attempt, a wait
// or a workflow step.
type timelineRow struct {
	timeline.Entry
	Day   string // the date; set only on the first row of a day
	After string // the time since the submit
	Bars  []timelineBar

	// Depth is the row's indentation level. The individual tries of a retried step, and the steps
	// of a child task, are one level below their parent row.
	Depth     int
	Value     *textBlock      // the step's result
	Trace     *stackTrace     // the error of the step or attempt, if it has a stack trace
	Doing     []timeline.Part // what a child task is running or waiting for
	Unfold    string          // the URL that expands a row that summarizes several others
	Internals string          // the text of the row's collapsed details
}

// timelineBar is one bar of a row's drawing. X and Width are percentages of the row's width.
type timelineBar struct{ X, Width, Class string }

// newTimelineView lays out a task's timeline. The query parameter "all" disables folding.
func (h *Handler) newTimelineView(r *http.Request, t *taskraftv1.Task, f timeline.Facts) *timelineView {
	if flow := timeline.BuildWorkflow(t, f, time.Now()); flow != nil {
		return h.newWorkflowTimeline(r, t, flow)
	}
	life := timeline.Build(t, f, time.Now())
	l := &timelineView{Life: life, All: r.URL.Query().Has("all"), Count: len(life.Parts)}
	parts := l.Parts
	if !l.All {
		parts = l.Folded(rowCollapseThreshold)
	}
	scale := timeline.NewScale(parts, minBarFraction)
	var rows []timelineRow
	for i := range parts {
		p := &parts[i]
		row := timelineRow{Part: *p, State: p.Outcome(), Bars: partBars(p, scale)}
		l.Hidden += len(p.Parts)
		l.Uneven = l.Uneven || (p.Kind != timeline.Moment && p.Took().Seconds() < minBarFraction*l.To.Sub(l.From).Seconds())
		rows = append(rows, row)
		if p.Kind != timeline.Moment {
			l.Lane = append(l.Lane, row.Bars...)
		}
	}
	l.setRows(rows)
	return l
}

// setRows sets the rows, and fills in their Day, After and Internals.
func (l *timelineView) setRows(rows []timelineRow) {
	day := ""
	for i := range rows {
		row := &rows[i]
		if row.Term != 0 {
			row.Internals = row.What + " " + row.Name
			row.What = "the cluster switched to master"
		}
		row.After = "+" + formatTotalDuration(row.From.Sub(l.From))
		if d := row.From.UTC().Format("2 Jan 2006"); d != day {
			row.Day, day = d, d
		}
	}
	l.Rows = rows
}

// partBars returns the bar for one period or instant of a timeline. If p summarizes several
// attempts, the bars of those attempts follow.
func partBars(p *timeline.Part, s *timeline.Scale) []timelineBar {
	draw := func(from, to time.Time, class string) timelineBar {
		x := s.At(from)
		return timelineBar{fmt.Sprintf("%.2f%%", 100*x), fmt.Sprintf("%.2f%%", 100*(s.At(to)-x)), class}
	}
	switch p.Kind {
	case timeline.Moment:
		return []timelineBar{draw(p.From, p.From, "")}
	case timeline.Run:
		return []timelineBar{draw(p.From, p.To, "run "+attemptClass(p))}
	case timeline.Fold:
		bars := []timelineBar{draw(p.From, p.To, "wait")}
		for i := 0; i < len(p.Parts); i += 1 + len(p.Parts)/(2*maxFoldedBars) {
			if x := &p.Parts[i]; x.Kind == timeline.Run {
				bars = append(bars, draw(x.From, x.To, "run "+attemptClass(x)))
			}
		}
		return bars
	case timeline.Gap:
		return []timelineBar{draw(p.From, p.To, "gap")}
	}
	if p.Bad {
		return []timelineBar{draw(p.From, p.To, "wait held")}
	}
	return []timelineBar{draw(p.From, p.To, "wait")}
}

// attemptClass returns the CSS class that colours an attempt by its outcome.
func attemptClass(p *timeline.Part) string {
	switch {
	case p.Open:
		return "open"
	case p.Cause == "completed":
		return "good"
	case p.Bad:
		return "bad"
	}
	return "back"
}

// formatTotalDuration is like formatDuration, but keeps the hours of a duration of several days, so
// that the durations of a timeline add up.
func formatTotalDuration(d time.Duration) string {
	days, hours := d/(24*time.Hour), d%(24*time.Hour)/time.Hour
	if days < 2 || hours == 0 {
		return formatDuration(d)
	}
	return fmt.Sprintf("%d days %d h", days, hours)
}

// Summary summarizes the timeline in one sentence.
func (l *timelineView) Summary() string {
	sum := formatTotalDuration(l.To.Sub(l.From))
	if l.Live {
		sum += " so far"
	}
	if l.Flow != nil {
		return strings.Join(append([]string{sum}, workflowSummary(l.Flow)...), ", ")
	}
	if l.Attempts == 0 {
		return sum + ", all of it waiting"
	}
	ran := fmt.Sprintf("%s in %s", formatTotalDuration(l.Ran), plural(l.Attempts, "attempt"))
	if l.Waited == 0 {
		return sum + ": " + ran
	}
	return fmt.Sprintf("%s: %s of waiting, %s", sum, formatTotalDuration(l.Waited), ran)
}

// plural formats an integer of any type with a noun, such as "1 task" or "2 tasks".
func plural(n any, noun string) string {
	if fmt.Sprint(n) == "1" {
		return "1 " + noun
	}
	return formatNumber(n) + " " + noun + "s"
}

// Clock returns the time of day at which the row's period starts.
func (r *timelineRow) Clock() string { return r.From.UTC().Format("15:04:05.000") }

// ISO returns the start of the row's period in RFC 3339, for scripts.
func (r *timelineRow) ISO() string { return r.From.UTC().Format(time.RFC3339Nano) }

// Length returns the duration of the row's period, or "" for an instantaneous event.
func (r *timelineRow) Length() string {
	if r.Kind == timeline.Moment {
		return ""
	}
	return formatTotalDuration(r.Took())
}

// Ends returns the deadline of the row's attempt or wait, or nil.
func (r *timelineRow) Ends() *timestamppb.Timestamp {
	if r.Until.IsZero() {
		return nil
	}
	return timestamppb.New(r.Until)
}

// Mood returns the CSS classes that style the row by its kind, indentation and outcome.
func (r *timelineRow) Mood() string {
	classes := []string{[...]string{"moment", "wait", "run", "fold", "gap"}[r.Kind]}
	if r.Depth > 0 {
		classes = append(classes, fmt.Sprint("below depth", r.Depth))
	}
	if r.Open {
		classes = append(classes, "open")
	}
	switch {
	case r.Bad:
		classes = append(classes, "bad")
	case r.Cause == "completed":
		classes = append(classes, "good")
	}
	return strings.Join(classes, " ")
}
