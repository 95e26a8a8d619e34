package findings

import (
	"fmt"
	"slices"
)

// Finding is one thing that somebody should know of.
type Finding struct {
	Severity string `json:"severity"` // problem, note
	Check    string `json:"check"`
	Who      string `json:"who,omitempty"` // a master or worker
	Text     string `json:"text"`
	Do       string `json:"do,omitempty"`

	Queue string `json:"-"` // that it is about
}

// The severities. A list with a problem is not healthy.
const (
	Problem = "problem"
	Note    = "note"
)

// List is all that was found, and what was looked at.
type List struct {
	Healthy  bool      `json:"healthy"`
	Summary  string    `json:"summary"`
	Findings []Finding `json:"findings"`
}

// Add adds a finding; format and args make its text.
func (l *List) Add(severity, check, subject, advice, format string, args ...any) {
	l.Findings = append(l.Findings, Finding{Severity: severity, Check: check, Who: subject, Text: fmt.Sprintf(format, args...), Do: advice})
}

// Finish puts the problems first and says whether there are any.
func (l *List) Finish() {
	slices.SortStableFunc(l.Findings, func(a, b Finding) int { return a.sortRank() - b.sortRank() })
	l.Healthy = len(l.Findings) == 0 || l.Findings[0].Severity != Problem
	if l.Findings == nil {
		l.Findings = []Finding{} // in JSON a list, too
	}
}

func (f *Finding) sortRank() int {
	if f.Severity == Problem {
		return 0
	}
	return 1
}

// plural is a number of things: 1 task, 2 tasks.
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
