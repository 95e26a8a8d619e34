package show

import (
	"math"
	"slices"
	"strings"

	"github.com/charmbracelet/x/ansi"
)

const (
	// minFlex is what is left of a flexible column that asks for no more.
	minFlex = 14
	// minWidth is what is left of it where nothing else can go.
	minWidth = 8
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

// least is how far the column is cut before others are left out.
func (f *ColumnLayout) least() int { return max(f.Room, minFlex) }

// rank is the higher the sooner the column goes; 0: it stays.
func (f *ColumnLayout) rank() int {
	if f.Void {
		return math.MaxInt
	}
	return f.Drop
}

// FitColumns returns which columns of a table have room in so many columns of a terminal, and how wide
// they are then. Flexible ones are cut before others are left out.
func FitColumns(flows []ColumnLayout, widths []int, room int) (kept, narrowed []int) {
	for i := range flows {
		kept = append(kept, i)
	}
	for {
		need, flexible := -ColumnGap, 0
		for _, i := range kept {
			need += widths[i] + ColumnGap
			if flows[i].Flex {
				flexible += max(widths[i]-flows[i].least(), 0)
			}
		}
		last := -1
		for at, i := range kept {
			if r := flows[i].rank(); r > 0 && (last < 0 || r > flows[kept[last]].rank()) {
				last = at
			}
		}
		if need <= room || last < 0 || need-flexible <= room && !flows[kept[last]].Void {
			return kept, shrink(flows, widths, kept, need-room)
		}
		kept = slices.Delete(kept, last, last+1)
	}
}

// shrink takes what is too much from the flexible columns, the widest first: down to what they
// ask for, and further only if that is still too much.
func shrink(flows []ColumnLayout, widths, kept []int, by int) []int {
	out := make([]int, len(kept))
	for at, i := range kept {
		out[at] = widths[i]
	}
	widest := func(least func(*ColumnLayout) int) int {
		best := -1
		for at, i := range kept {
			if flows[i].Flex && out[at] > least(&flows[i]) && (best < 0 || out[at] > out[best]) {
				best = at
			}
		}
		return best
	}
	for _, least := range []func(*ColumnLayout) int{
		(*ColumnLayout).least,
		func(*ColumnLayout) int { return minFlex },
		func(*ColumnLayout) int { return minWidth },
	} {
		for ; by > 0; by-- {
			at := widest(least)
			if at < 0 {
				break
			}
			out[at]--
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
func Pad(s string, width int, right bool) string {
	blanks := strings.Repeat(" ", max(width-Width(s), 0))
	if right {
		return blanks + s
	}
	return s + blanks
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
