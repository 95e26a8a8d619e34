package show

import (
	"math"
	"slices"
	"strings"

	"github.com/charmbracelet/x/ansi"
)

const (
	// defaultFlexWidth is what is left of a flexible column that asks for no more.
	defaultFlexWidth = 14
	// minFlexWidth is what is left of it where nothing else can go.
	minFlexWidth = 8
)

// ColumnGap is the blanks between two columns.
const ColumnGap = 2

// ColumnLayout is how a column gives way where a table is too wide.
type ColumnLayout struct {
	Flex bool // its cells are cut
	Room int  // it keeps so much before others are left out; 0: a little
	Drop int  // it is left out, the highest first; 0: never
	Void bool // nothing stands in it: it is left out before anything is cut
}

// preferredMinWidth is how far the column is cut before others are left out.
func (l *ColumnLayout) preferredMinWidth() int { return max(l.Room, defaultFlexWidth) }

// dropPriority is the higher the sooner the column goes; 0: it stays.
func (l *ColumnLayout) dropPriority() int {
	if l.Void {
		return math.MaxInt
	}
	return l.Drop
}

// FitColumns returns which columns of a table have room in so many columns of a terminal, and how wide
// they are then. Flexible ones are cut before others are left out.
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
		if need <= totalWidth || victim < 0 || need-flexible <= totalWidth && !layouts[kept[victim]].Void {
			return kept, shrink(layouts, widths, kept, need-totalWidth)
		}
		kept = slices.Delete(kept, victim, victim+1)
	}
}

// shrink takes what is too much from the flexible columns, the widest first: down to what they
// ask for, and further only if that is still too much.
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

// Width is how many columns of a terminal a text takes: two for most characters of East Asia
// and for emoji.
func Width(s string) int { return ansi.StringWidth(s) }

// Truncate shortens a text to so many columns of a terminal.
func Truncate(s string, width int) string { return ansi.Truncate(s, max(width, 0), "…") }

// Pad brings a text to so many columns of a terminal.
func Pad(s string, width int, alignRight bool) string {
	padding := strings.Repeat(" ", max(width-Width(s), 0))
	if alignRight {
		return padding + s
	}
	return s + padding
}

// Wrap breaks a line between words, so that it takes at most so many columns of a terminal.
// Later lines begin with indent blanks. 0: it is not broken.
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
		for part := range strings.SplitAfterSeq(word, ",") { // as JSON has them
			put(part, before)
			before = ""
		}
	}
	return b.String()
}
