package top

import (
	"strings"

	"charm.land/lipgloss/v2"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// column is one column of a table of T.
type column[T any] struct {
	heading      string
	alignRight   bool
	flex         bool // may be truncated if the screen is too narrow
	dropPriority int  // on a narrow screen, columns are dropped from the highest value down; 0 means never
	cell         func(T) string
	style        func(T) lipgloss.Style // nil for the plain style
}

// drawTable renders a header and the rows from offset on, in at most height lines. The header of
// sortColumn is highlighted.
func drawTable[T any](columns []column[T], rows []T, offset, width, height int, sortColumn string) []string {
	if height < 1 {
		return nil
	}
	shown := rows[min(offset, len(rows)):]
	shown = shown[:min(len(shown), height-1)]
	columns, widths := layoutColumns(columns, shown, width)
	lines := make([]string, 0, len(shown)+1)
	var head strings.Builder
	for i, c := range columns {
		style := faintStyle
		if c.heading == sortColumn {
			style = accentStyle.Bold(true)
		}
		writeCell(&head, i, style.Render(show.Truncate(c.heading, widths[i])), widths[i], c.alignRight)
	}
	lines = append(lines, head.String())
	for _, row := range shown {
		var line strings.Builder
		for i, c := range columns {
			style := plainStyle
			if c.style != nil {
				style = c.style(row)
			}
			writeCell(&line, i, style.Render(show.Truncate(c.cell(row), widths[i])), widths[i], c.alignRight)
		}
		lines = append(lines, strings.TrimRight(line.String(), " "))
	}
	return lines
}

func writeCell(b *strings.Builder, i int, text string, width int, right bool) {
	if i > 0 {
		b.WriteString(strings.Repeat(" ", show.ColumnGap))
	} else {
		b.WriteByte(' ')
	}
	b.WriteString(show.Pad(text, width, right))
}

// layoutColumns returns the columns that fit into width, and the width of each.
func layoutColumns[T any](columns []column[T], rows []T, width int) ([]column[T], []int) {
	widths := make([]int, len(columns))
	for i, c := range columns {
		widths[i] = lipgloss.Width(c.heading)
		for _, row := range rows {
			widths[i] = max(widths[i], lipgloss.Width(c.cell(row)))
		}
	}
	layouts := make([]show.ColumnLayout, len(columns))
	for i, c := range columns {
		layouts[i] = show.ColumnLayout{Flex: c.flex, Drop: c.dropPriority}
	}
	kept, widths := show.FitColumns(layouts, widths, width-2) // leave a space on either side
	out := make([]column[T], len(kept))
	for i, index := range kept {
		out[i] = columns[index]
	}
	return out, widths
}
