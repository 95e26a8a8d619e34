package timeline

import (
	"fmt"
	"slices"
	"strings"
)

const (
	// minFoldedChildren is the minimum number of consecutive child tasks that the timeline replaces
	// with one summary.
	minFoldedChildren = 8
	// maxChildExamples is how many failed child tasks, and how many unfinished ones, are listed as
	// examples below a summary of child tasks.
	maxChildExamples = 3
	// maxTriesShown is the number of lines that remain when a step's long list of tries is
	// shortened: the first try, a summary, and the last tries.
	maxTriesShown = 4
)

// Folded returns a shortened timeline of roughly limit entries. It keeps the first entries, the
// last entries, and the latest of those that are still in progress or went wrong. Summaries, which
// have the kind [Fold], replace the rest.
func (w *Workflow) Folded(limit int) []Entry {
	spans := w.groupEntries()
	keep := make([]bool, len(spans))
	notableBudget := limit / 4
	for i, s := range slices.Backward(spans) {
		keep[i] = len(spans) <= limit || i < limit/4 || i >= len(spans)-limit/2
		if !keep[i] && notableBudget > 0 && slices.ContainsFunc(w.Entries[s.from:s.to], isNotable) {
			keep[i] = true
			notableBudget--
		}
	}
	var out []Entry
	for i := 0; i < len(spans); i++ {
		s := spans[i]
		for !keep[i] && i+1 < len(spans) && !keep[i+1] {
			i++
			s.to = spans[i].to
		}
		out = append(out, w.summarizeRange(s))
	}
	return out
}

func isNotable(e Entry) bool { return e.Open || e.Bad }

// entryRange is a range of Workflow.Entries.
type entryRange struct{ from, to int }

// groupEntries divides the entries into ranges. A long run of child tasks forms one range, and
// every other entry is a range by itself.
func (w *Workflow) groupEntries() (out []entryRange) {
	for from := 0; from < len(w.Entries); {
		to := from
		for to < len(w.Entries) && w.Entries[to].What == childTaskTitle {
			to++
		}
		if to-from < minFoldedChildren {
			to = from + 1
		}
		out = append(out, entryRange{from, to})
		from = to
	}
	return out
}

// summarizeRange returns one entry that stands for a range of entries. That is the entry itself if
// the range has only one, and otherwise a summary.
func (w *Workflow) summarizeRange(s entryRange) Entry {
	entries := w.Entries[s.from:s.to]
	if len(entries) == 1 {
		return entries[0].WithFewTries()
	}
	f := Entry{Kind: Fold, From: entries[0].From, To: entries[0].To, Cause: "completed", Position: s.from}
	var failed, open []Entry
	states, kinds := make(map[string]int), make(map[string]bool)
	for i := range entries {
		e := &entries[i]
		if e.To.After(f.To) {
			f.To = e.To
		}
		f.Open = f.Open || e.Open
		f.Bad = f.Bad || e.Bad
		kinds[e.What] = true
		states[e.summaryState()]++
		if e.Bad && len(failed) < maxChildExamples {
			failed = append(failed, *e)
		}
		if e.Open && !e.Bad && len(open) < maxChildExamples {
			open = append(open, *e)
		}
	}
	f.What = fmt.Sprintf("%d more entries", len(entries))
	f.Name = entries[0].Name + " … " + entries[len(entries)-1].Name
	switch {
	case len(kinds) == 1 && kinds[childTaskTitle]:
		f.What = fmt.Sprintf("%d child tasks", len(entries))
		f.Below = slices.Concat(failed, open)
	case len(kinds) == 1 && kinds[stepTitle]:
		f.What = fmt.Sprintf("%d more steps", len(entries))
	default:
		f.Name = ""
	}
	var words []string
	for _, state := range []string{"succeeded", "finished", "failed", "timed out", "cancelled", Unread, "unfinished"} {
		if n := states[state]; n > 0 {
			words = append(words, fmt.Sprintf("%d %s", n, state))
		}
	}
	f.Why = strings.Join(words, ", ")
	if states["succeeded"] == len(entries) {
		f.Why = "all succeeded"
	}
	return f
}

// summaryState returns the state under which a summary counts the entry, as in "3 succeeded, 1
// failed".
func (e *Entry) summaryState() string {
	switch {
	case e.Open:
		return "unfinished"
	case e.Cause == "completed":
		return "succeeded"
	}
	return e.State
}

// WithFewTries returns the entry with its middle tries summarized in one line, if it has many
// tries.
func (e Entry) WithFewTries() Entry {
	n := len(e.Below)
	if e.What != stepTitle || n <= maxTriesShown+1 {
		return e
	}
	middle := e.Below[1 : n-maxTriesShown+2]
	f := Entry{
		State: "failed",
		Kind:  Run, From: middle[0].From, To: middle[len(middle)-1].To, What: fmt.Sprintf("tries 2 to %d", len(middle)+1), Bad: true,
		Why: "with the same error",
	}
	if slices.ContainsFunc(middle, func(try Entry) bool { return try.Text != e.Below[0].Text }) {
		f.Why = "with different errors"
	}
	e.Below = slices.Concat(e.Below[:1], []Entry{f}, e.Below[1+len(middle):])
	return e
}
