package records

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	exportNote = regexp.MustCompile(`(?i)^((report |last )?(generated|exported|printed|created|downloaded|updated|erstellt|exportiert)(:| (on|at|by|from|am) | \d)|(source|notes?|quelle|stand): |as of |page \d+ of \d|copyright |©|end of report)`)
	aggregate  = regexp.MustCompile(`^(Totals?|TOTALS?|Sum|Average|Mean|Count|Mittelwert)(:.*| .*\d.*)?$`)
	unit       = regexp.MustCompile(`^(-|\([\pL%°/]+\)|\[[\pL%°/]+\])$`)
)

// noteFinder finds rows that fit the table but look like notes about it: units, sums and footers. They may be data,
// so it only warns. It does not read ahead, because a footer can have several lines, and a pipe must not stall.
type noteFinder struct {
	begun bool
	seen  []string // kinds of notes that were reported, or that the first row has shown to be data
}

func (f *noteFinder) doubts(cells []string, comma rune) []string {
	kind, first := noteKind(cells), !f.begun
	f.begun = true
	if kind != "" && slices.Contains(f.seen, kind) {
		return nil
	} else if kind != "" {
		f.seen = append(f.seen, kind)
	}
	switch {
	case first && len(cells) > 1 && allMatch(cells, unit):
		kind = "a row of units"
	case first, kind == "":
		return nil
	}
	return []string{fmt.Sprintf("%.60q looks like %s, but is read as data: remove the row if it is not data", strings.Join(cells, string(comma)), kind)}
}

// noteKind returns what a row that is not empty looks like, or "".
func noteKind(cells []string) string {
	switch first := strings.TrimSpace(cells[0]); {
	case exportNote.MatchString(first):
		return "the footer of an export"
	case (first == "" || aggregate.MatchString(first)) && allMatch(cells[1:], figure):
		return "a summary row"
	}
	return ""
}

// allMatch reports whether each cell is empty or matches a pattern.
func allMatch(cells []string, pattern *regexp.Regexp) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return filled(cell) && !pattern.MatchString(strings.TrimSpace(cell)) })
}
