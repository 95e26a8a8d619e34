package healthcheck

import (
	"fmt"
	"slices"
)

// Finding is one condition that an operator should know about. Text describes it, and Do is the
// advice.
type Finding struct {
	Severity string `json:"severity"` // Problem or Note
	Check    string `json:"check"`
	Who      string `json:"who,omitempty"` // the master or worker concerned
	Text     string `json:"text"`
	Do       string `json:"do,omitempty"`

	Queue string `json:"-"` // the queue concerned, if any
}

// The severities. A list with a problem is not healthy.
const (
	Problem = "problem"
	Note    = "note"
)

// List collects the findings of a health check, with a summary of what was checked.
type List struct {
	Healthy  bool      `json:"healthy"`
	Summary  string    `json:"summary"`
	Findings []Finding `json:"findings"`
}

// Add adds a finding whose text is formatted from format and args.
func (l *List) Add(severity, check, subject, advice, format string, args ...any) {
	l.Findings = append(l.Findings, Finding{Severity: severity, Check: check, Who: subject, Text: fmt.Sprintf(format, args...), Do: advice})
}

// Finish sorts problems before notes, and sets Healthy.
func (l *List) Finish() {
	slices.SortStableFunc(l.Findings, func(a, b Finding) int { return a.sortRank() - b.sortRank() })
	l.Healthy = len(l.Findings) == 0 || l.Findings[0].Severity != Problem
	if l.Findings == nil {
		l.Findings = []Finding{} // encodes as an empty JSON array, not as null
	}
}

func (f *Finding) sortRank() int {
	if f.Severity == Problem {
		return 0
	}
	return 1
}

// plural formats a count with its noun, as in "1 task" or "2 tasks".
func plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
