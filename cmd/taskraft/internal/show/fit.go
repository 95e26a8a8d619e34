package show

import (
	"math"
	"slices"
	"strings"

	"github.com/charmbracelet/x/ansi"
)

const (
	// defaultFlexWidth is the width down to which a flexible column (see ColumnLayout.Flex) may be
	// truncated before other columns are dropped. ColumnLayout.Room can raise it for one column.
	defaultFlexWidth = 14
	// minFlexWidth is the width that a flexible column keeps when no other column can be dropped.
	minFlexWidth = 8
)

// ColumnGap is the number of spaces between two columns.
const ColumnGap = 2

// ColumnLayout describes how a column is narrowed or dropped if a table is too wide.
type ColumnLayout struct {
	Flex bool // the cells may be truncated
	Room int  // the width to keep before other columns are dropped; raised to defaultFlexWidth if it is smaller
	Drop int  // columns are dropped from the highest value down; 0 means never
	Void bool // the column is empty, and is dropped before anything is truncated
}

// preferredMinWidth returns the width to which the column is truncated before other columns are
// dropped.
func (l *ColumnLayout) preferredMinWidth() int { return max(l.Room, defaultFlexWidth) }

// dropPriority returns a higher value for a column that is dropped earlier, and 0 for a column that
// is never dropped.
func (l *ColumnLayout) dropPriority() int {
	if l.Void {
		return math.MaxInt
	}
	return l.Drop
}

// FitColumns returns the indexes of the columns that fit into totalWidth terminal cells, and the
// width of each. Flexible columns are truncated before any column with content is dropped.
func FitColumns(layouts []ColumnLayout, widths []int, totalWidth int) (kept, narrowed []int) {
	for i := range layouts {
		kept = append(kept, i)
	}
	for {
		need, flexible := -ColumnGap, 0
		for _, i := range kept {
			need += widths[i] + ColumnGap
			if layouts[i].Flex {
				flexible += max(widths[i]-layouts[i].preferredMinWidth(), 0)
			}
		}
		victim := -1
		for pos, i := range kept {
			if r := layouts[i].dropPriority(); r > 0 && (victim < 0 || r > layouts[kept[victim]].dropPriority()) {
				victim = pos
			}
		}
		if need <= totalWidth || victim < 0 || (need-flexible <= totalWidth && !layouts[kept[victim]].Void) {
			return kept, shrink(layouts, widths, kept, need-totalWidth)
		}
		kept = slices.Delete(kept, victim, victim+1)
	}
}

// shrink returns the widths of the kept columns after removing excess cells from the flexible
// columns, the widest first. It narrows them to their preferred minimum, and further only if the
// table is still too wide.
func shrink(layouts []ColumnLayout, widths, kept []int, excess int) []int {
	out := make([]int, len(kept))
	for pos, i := range kept {
		out[pos] = widths[i]
	}
	widest := func(floor func(*ColumnLayout) int) int {
		best := -1
		for pos, i := range kept {
			if layouts[i].Flex && out[pos] > floor(&layouts[i]) && (best < 0 || out[pos] > out[best]) {
				best = pos
			}
		}
		return best
	}
	for _, floor := range []func(*ColumnLayout) int{
		(*ColumnLayout).preferredMinWidth,
		func(*ColumnLayout) int { return defaultFlexWidth },
		func(*ColumnLayout) int { return minFlexWidth },
	} {
		for ; excess > 0; excess-- {
			pos := widest(floor)
			if pos < 0 {
				break
			}
			out[pos]--
		}
	}
	return out
}

// Width returns the number of terminal cells that s occupies. Most East Asian characters and emoji
// occupy two.
func Width(s string) int {
	if head := strings.TrimSuffix(s, ellipsis); isPlainASCII(head) {
		return len(head) + min(len(s)-len(head), 1)
	}
	return ansi.StringWidth(s)
}

// Truncate shortens s to at most width terminal cells, and marks the cut with an ellipsis.
func Truncate(s string, width int) string {
	switch {
	case width < 1 || !isPlainASCII(strings.TrimSuffix(s, ellipsis)):
		return ansi.Truncate(s, max(width, 0), ellipsis)
	case Width(s) <= width:
		return s
	}
	return s[:width-1] + ellipsis
}

const ellipsis = "…"

// isPlainASCII reports whether each byte of s occupies one cell. The library would split even such text
// into grapheme clusters, which takes half the time of a long table.
func isPlainASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}

// Pad adds spaces to s until it occupies width terminal cells.
func Pad(s string, width int, alignRight bool) string {
	padding := strings.Repeat(" ", max(width-Width(s), 0))
	if alignRight {
		return padding + s
	}
	return s + padding
}

// Wrap breaks a line between words, so that each line occupies at most width terminal cells where
// possible. Continuation lines start with indent spaces. A width of 0 disables wrapping.
func Wrap(line string, width, indent int) string {
	if width <= 0 || Width(line) <= width {
		return line
	}
	var b strings.Builder
	used := 0
	put := func(word, before string) {
		n := Width(word)
		if used+len(before)+n > width && used > indent {
			b.WriteString("\n" + strings.Repeat(" ", indent))
			used, before = indent, ""
		}
		b.WriteString(before + word)
		used += len(before) + n
	}
	for i, word := range strings.Split(line, " ") {
		before := " "
		if i == 0 {
			before = ""
		}
		if Width(word) <= width-indent {
			put(word, before)
			continue
		}
		for part := range strings.SplitAfterSeq(word, ",") { // break a long word, such as compact JSON, after its commas
			put(part, before)
			before = ""
		}
	}
	return b.String()
}
