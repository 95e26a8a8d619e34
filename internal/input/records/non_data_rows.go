package records

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

var (
	// rowCountFooterPattern matches the row count that database clients print below a result.
	rowCountFooterPattern = regexp.MustCompile(`(?i)^(\(\d+ (rows?|row\(s\)|zeilen?|lignes?|filas?)( \pL+)?\)|\d+ (rows?|records?|row\(s\)|record\(s\)) (selected|affected|returned|fetched|in set)\b.*)$`)
	// horizontalRulePattern matches the line that database clients print below the header.
	horizontalRulePattern = regexp.MustCompile(`^\s*[-=+:]{3,}\s*$`)
	commentPattern        = regexp.MustCompile(`^\s*(#|//|--)\s`)
)

// width returns the number of cells up to the last named column.
func (h header) width() int {
	n := len(h.cells)
	for n > 0 && !isNonBlank(h.cells[n-1]) {
		n--
	}
	return n
}

// checkRow rejects a line that is not a data row, and would otherwise become a task.
func (h header) checkRow(line int, cells []string) error {
	first := strings.TrimSpace(cells[0])
	onlyFirstCell := !slices.ContainsFunc(cells[1:], isNonBlank)
	short := len(cells) < h.width()
	switch {
	case onlyFirstCell && strings.HasPrefix(first, string(markdownFence)):
		return errorAtLine(line, "a Markdown code fence: remove it")
	case onlyFirstCell && rowCountFooterPattern.MatchString(first):
		return errorAtLine(line, "%.40q looks like the footer of an export: remove it", first)
	case !slices.ContainsFunc(cells, func(cell string) bool { return isNonBlank(cell) && !horizontalRulePattern.MatchString(cell) }):
		return errorAtLine(line, "a horizontal rule: remove it")
	case short && (strings.HasPrefix(first, "#") || commentPattern.MatchString(first)):
		return errorAtLine(line, "%.40q looks like a comment: remove it, or add the missing separators if it is data", first)
	case short: // the file may be truncated, or a cell may be missing in the middle
		return errorAtLine(line, "the row has %d of the header's %d cells: add the missing separators (%q), or remove the row", len(cells), h.width(), h.separator)
	}
	return nil
}

// commentWarnings warns about a complete row that may be a comment.
func commentWarnings(cells []string) []string {
	if !commentPattern.MatchString(cells[0]) {
		return nil
	}
	return []string{fmt.Sprintf("%.40q is read as data: a table has no comments below its header", cells[0])}
}
