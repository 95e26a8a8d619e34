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
	Right bool // right-aligned, for numbers
	Wide  bool // shown only with -o wide
	Full  bool // never truncated
	Drop  int  // on a narrow terminal, columns are dropped from the highest value down; 0 means never
	Room  int  // the width that a text column keeps before other columns are dropped
	Least int  // the initial width, before any cell is measured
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

// grid holds the layout of a table's printed columns.
type grid struct {
	layouts    []ColumnLayout
	alignRight []bool
	widths     []int // the width of each column's widest cell so far
	stream     bool  // rows are printed as they arrive, so on a terminal columns may widen but never shrink
}

// print writes rows, and truncates cells to fit into termWidth. A termWidth of 0 disables
// truncation.
func (g *grid) print(w io.Writer, rows [][]cell, termWidth int) error {
	widths := g.widths
	if termWidth > 0 && g.stream {
		g.grow(rows, termWidth)
	} else {
		g.measure(rows)
		if termWidth > 0 {
			_, widths = FitColumns(g.layouts, widths, termWidth)
		}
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

// grow widens columns to fit the cells of rows, as far as termWidth allows. The last column gets
// the remaining width.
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

// markEmptyColumns marks the columns that are empty in every row, so that they are dropped first if
// the table is too wide.
func (g *grid) markEmptyColumns(rows [][]cell) {
	for i := range g.layouts {
		g.layouts[i].Void = !slices.ContainsFunc(rows, func(row []cell) bool { return row[i].text != "" })
	}
}

// keepColumns drops all other columns, and prevents the remaining columns from being dropped later.
func (g *grid) keepColumns(columns []int) {
	g.layouts = selectIndexes(g.layouts, columns)
	g.alignRight = selectIndexes(g.alignRight, columns)
	g.widths = selectIndexes(g.widths, columns)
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

// Duration formats d with at most two units. It returns "-" for zero.
func Duration(d time.Duration) string { return quantity.FormatApproxDuration(d) }

// Fields prints pairs of a label and a value, one on each line, and skips empty values. Long values
// are wrapped on a terminal.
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

// Line prints a formatted line. On a terminal the line is wrapped between words, and continuation
// lines start with indent spaces.
func Line(w io.Writer, indent int, format string, args ...any) error {
	_, err := fmt.Fprintln(w, Wrap(fmt.Sprintf(format, args...), TerminalWidth(w), indent))
	return err
}
