package records

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	exportFooterPattern = regexp.MustCompile(`(?i)^((report |last )?(generated|exported|printed|created|downloaded|updated|erstellt|exportiert)(:| (on|at|by|from|am) | \d)|(source|notes?|quelle|stand): |as of |page \d+ of \d|copyright |©|end of report)`)
	aggregatePattern    = regexp.MustCompile(`^(Totals?|TOTALS?|Sum|Average|Mean|Count|Mittelwert)(:.*| .*\d.*)?$`)
	unitPattern         = regexp.MustCompile(`^(-|\([\pL%°/]+\)|\[[\pL%°/]+\])$`)
)

// nonDataRowFinder finds rows that fit the table but look like notes about it: units, sums and footers.
// Such rows may be data, so it only warns. It does not read ahead, because a footer can have
// several lines, and input from a pipe must not stall.
type nonDataRowFinder struct {
	sawFirstRow bool
	// seenKinds lists the kinds of rows, such as "a summary row", that need no further warning.
	// Either one has been reported, or the table's first row looked like one, which shows that such
	// rows are data.
	seenKinds []string
}

func (f *nonDataRowFinder) warnings(cells []string, separator rune) []string {
	kind, first := describeNonDataRow(cells), !f.sawFirstRow
	f.sawFirstRow = true
	if kind != "" && slices.Contains(f.seenKinds, kind) {
		return nil
	} else if kind != "" {
		f.seenKinds = append(f.seenKinds, kind)
	}
	switch {
	case first && len(cells) > 1 && allMatch(cells, unitPattern):
		kind = "a row of units"
	case first, kind == "":
		return nil
	}
	return []string{fmt.Sprintf("%.60q looks like %s, but is read as data: remove the row if it is not data", strings.Join(cells, string(separator)), kind)}
}

// describeNonDataRow returns a description of a non-empty row that looks like a footer or a
// summary, and "" for any other row.
func describeNonDataRow(cells []string) string {
	switch first := strings.TrimSpace(cells[0]); {
	case exportFooterPattern.MatchString(first):
		return "the footer of an export"
	case (first == "" || aggregatePattern.MatchString(first)) && allMatch(cells[1:], noLettersPattern):
		return "a summary row"
	}
	return ""
}

// allMatch reports whether each cell is empty or matches a pattern.
func allMatch(cells []string, pattern *regexp.Regexp) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return isNonBlank(cell) && !pattern.MatchString(strings.TrimSpace(cell)) })
}
