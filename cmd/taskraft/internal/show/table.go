package show

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/taskraft/taskraft/internal/input/quantity"
)

// Column is one column of a table of T.
type Column[T any] struct {
	Head  string
	Right bool // for numbers
	Wide  bool // only with -o wide
	Full  bool // never cut
	Drop  int  // left out on a narrow terminal, the highest first; 0: never
	Room  int  // of a text: what it keeps there before others are left out
	Least int  // its width to begin with
	Cell  func(T) string
	// Tint chooses an ANSI colour for a cell, 0 for none.
	Tint func(T) int
}

// Colours for Tint.
const (
	Red    = 31
	Green  = 32
	Yellow = 33
	Faint  = 90
)

type cell struct {
	text  string
	color int
}

// grid is the columns of a table as they are printed.
type grid struct {
	layouts    []ColumnLayout
	alignRight []bool
	widths     []int // of the widest cells so far
	stream     bool  // rows come one by one: on a terminal no column gets narrower
}

// print prints rows below each other. Where there is only so much room, cells are cut; 0: nothing is.
func (g *grid) print(w io.Writer, rows [][]cell, termWidth int) error {
	widths := g.widths
	if termWidth > 0 && g.stream {
		g.grow(rows, termWidth)
	} else if g.measure(rows); termWidth > 0 {
		_, widths = FitColumns(g.layouts, widths, termWidth)
	}
	out := bufio.NewWriter(w)
	for _, row := range rows {
		var line strings.Builder
		for i, c := range row {
			if i > 0 {
				line.WriteString(strings.Repeat(" ", ColumnGap))
			}
			if g.layouts[i].Flex {
				c.text = Truncate(c.text, widths[i])
			}
			padding := strings.Repeat(" ", max(widths[i]-Width(c.text), 0))
			if c.color != 0 && c.text != "" {
				c.text = fmt.Sprintf("\x1b[%dm%s\x1b[0m", c.color, c.text)
			}
			if g.alignRight[i] {
				c.text, padding = padding, c.text
			}
			line.WriteString(c.text + padding)
		}
		out.WriteString(strings.TrimRight(line.String(), " "))
		out.WriteByte('\n')
	}
	return out.Flush()
}

func (g *grid) measure(rows [][]cell) {
	for _, row := range rows {
		for i, c := range row {
			g.widths[i] = max(g.widths[i], Width(c.text))
		}
	}
}

// grow widens columns for the cells of rows as long as there is room; the last one has the rest.
func (g *grid) grow(rows [][]cell, termWidth int) {
	last := len(g.widths) - 1
	spare := termWidth - defaultFlexWidth - last*ColumnGap
	for _, width := range g.widths[:last] {
		spare -= width
	}
	for _, row := range rows {
		for i, c := range row[:last] {
			if more := Width(c.text) - g.widths[i]; more > 0 && more <= spare {
				g.widths[i] += more
				spare -= more
			}
		}
	}
	g.widths[last] = spare + defaultFlexWidth
}

// markEmptyColumns notes the columns that have nothing in any row.
func (g *grid) markEmptyColumns(rows [][]cell) {
	for i := range g.layouts {
		g.layouts[i].Void = !slices.ContainsFunc(rows, func(row []cell) bool { return row[i].text != "" })
	}
}

// keepColumns leaves all columns but these out.
func (g *grid) keepColumns(columns []int) {
	g.layouts, g.alignRight, g.widths = selectIndexes(g.layouts, columns), selectIndexes(g.alignRight, columns), selectIndexes(g.widths, columns)
	for i := range g.layouts {
		g.layouts[i].Drop, g.layouts[i].Void = 0, false
	}
}

func selectIndexes[T any](all []T, indexes []int) []T {
	out := make([]T, len(indexes))
	for i, index := range indexes {
		out[i] = all[index]
	}
	return out
}

// Duration prints d with two significant units at most, "-" for zero.
func Duration(d time.Duration) string { return quantity.FormatApproxDuration(d) }

// Fields prints label and value pairs below each other, leaving out empty values. A terminal gets
// long values in several lines.
func Fields(w io.Writer, pairs ...string) error {
	width := 0
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			width = max(width, len(pairs[i]))
		}
	}
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] == "" {
			continue
		}
		if err := Line(w, width+ColumnGap, "%-*s  %s", width, pairs[i], pairs[i+1]); err != nil {
			return err
		}
	}
	return nil
}

// Line prints a line. On a terminal it is broken between words, and goes on behind indent blanks.
func Line(w io.Writer, indent int, format string, args ...any) error {
	_, err := fmt.Fprintln(w, Wrap(fmt.Sprintf(format, args...), TerminalWidth(w), indent))
	return err
}
