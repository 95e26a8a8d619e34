package show

import (
	"errors"
	"fmt"
	"io"
)

// flushRows is the number of buffered rows at which a table is printed. It bounds the memory of a
// long list, and lets the first rows appear early.
const flushRows = 1000

// List prints a sequence of items in a Printer's format. Call Close after the last item.
type List[T any] struct {
	p            *Printer
	key          string
	name         func(T) string
	columns      []Column[T]
	grid         grid
	rows         [][]cell
	rowsPerFlush int // the number of rows that are printed together
	count        int
	printed      bool
	json, text   []byte // the last item as compact JSON and as printed, kept to reuse the buffers
	yaml         yamlWriter
}

// NewList starts a list. key is the list's field name in the API's response, such as "tasks". name
// returns an item's text for -o name.
func NewList[T any](p *Printer, key string, name func(T) string, columns []Column[T]) *List[T] {
	l := &List[T]{p: p, key: key, name: name, rowsPerFlush: flushRows}
	head := []cell{}
	for _, c := range columns {
		if c.Wide && p.Format != Wide {
			continue
		}
		l.columns = append(l.columns, c)
		l.grid.layouts = append(l.grid.layouts, ColumnLayout{Flex: !c.Right && !c.Full, Room: c.Room, Drop: c.Drop})
		l.grid.alignRight = append(l.grid.alignRight, c.Right)
		l.grid.widths = append(l.grid.widths, c.Least)
		head = append(head, cell{text: c.Head})
	}
	l.rows = append(l.rows, head)
	return l
}

// NewStream starts a list that prints each row immediately. Its columns widen as needed, and never
// shrink.
func NewStream[T any](p *Printer, key string, name func(T) string, columns []Column[T]) *List[T] {
	l := NewList(p, key, name, columns)
	l.rowsPerFlush, l.grid.stream = 1, true
	return l
}

// Add appends v to the list. A table row may be buffered until Close.
func (l *List[T]) Add(v T) error {
	l.count++
	switch l.p.Format {
	case Tabular, Wide:
		l.rows = append(l.rows, l.formatRow(v))
		if len(l.rows) < l.rowsPerFlush {
			return nil
		}
		return l.flush()
	case Name:
		_, err := fmt.Fprintln(l.p.Out, l.name(v))
		return err
	}
	return l.printItem(v)
}

// printItem prints one element of the JSON or YAML list.
func (l *List[T]) printItem(v T) (err error) {
	if l.json, err = appendJSON(l.json[:0], v); err != nil {
		return err
	}
	l.text = l.text[:0]
	switch l.p.Format {
	case JSONL:
		l.text = append(append(l.text, l.json...), '\n')
	case YAML:
		if l.count == 1 {
			l.text = append(l.text, l.key+":\n"...)
		}
		l.text, err = l.yaml.appendItem(l.text, l.json)
	default:
		l.text = append(append(l.text, l.itemPrefix()...), "\n    "...)
		l.text, err = appendIndented(l.text, l.json, "    ")
	}
	if err != nil {
		return err
	}
	_, err = l.p.Out.Write(l.text)
	return err
}

func (l *List[T]) itemPrefix() string {
	if l.count > 1 {
		return ","
	}
	return "{\n  \"" + l.key + "\": ["
}

func (l *List[T]) formatRow(v T) []cell {
	row := make([]cell, len(l.columns))
	for i, c := range l.columns {
		row[i].text = Clean(c.Cell(v))
		if c.Tint != nil && l.p.Color {
			row[i].color = c.Tint(v)
		}
	}
	return row
}

// flush prints the buffered rows. The rows of the first flush determine which columns fit into the
// terminal.
func (l *List[T]) flush() error {
	termWidth := TerminalWidth(l.p.Out)
	if l.p.Format == Wide {
		termWidth = 0
	}
	if !l.printed && termWidth > 0 {
		if !l.grid.stream {
			l.grid.measure(l.rows)
			l.grid.markEmptyColumns(l.rows[1:])
		}
		kept, _ := FitColumns(l.grid.layouts, l.grid.widths, termWidth)
		l.grid.keepColumns(kept)
		l.columns = selectIndexes(l.columns, kept)
		for i, row := range l.rows {
			l.rows[i] = selectIndexes(row, kept)
		}
	}
	err := l.grid.print(l.p.Out, l.rows, termWidth)
	l.rows, l.printed = l.rows[:0], true
	return err
}

// Count returns the number of items that were added.
func (l *List[T]) Count() int { return l.count }

// CloseAfter is like Close, for a command that ends with err, which may be nil. After an error it
// completes only a list that has items. It returns err together with its own error.
func (l *List[T]) CloseAfter(err error) error {
	if err != nil && l.count == 0 {
		return err
	}
	return errors.Join(err, l.Close())
}

// Close prints the buffered rows, or the end of the JSON or YAML list.
func (l *List[T]) Close() error {
	switch {
	case l.p.IsHumanReadable() && l.count > 0 && len(l.rows) > 0:
		return l.flush()
	case l.p.Format == JSON && l.count == 0:
		_, err := fmt.Fprintf(l.p.Out, "{\n  %q: []\n}\n", l.key)
		return err
	case l.p.Format == JSON:
		_, err := io.WriteString(l.p.Out, "\n  ]\n}\n")
		return err
	case l.p.Format == YAML && l.count == 0:
		_, err := fmt.Fprintf(l.p.Out, "%s: []\n", l.key)
		return err
	}
	return nil
}
