package records

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"regexp"
	"slices"
	"strings"
)

// cellReader reads the rows of data below a header.
type cellReader struct {
	text   *text
	rows   *csv.Reader
	header header
	notes  noteFinder
	raw    *bytes.Buffer // the text of the last row; nil: a quote within a cell is an error

	count  int      // rows so far
	totals bool     // one of them began like a total row, so that word is data
	ahead  []string // the next row, if it was read already
	line   int      // of ahead
}

func newCellReader(t *text, h header) *cellReader {
	r := &cellReader{text: t, header: h}
	var in io.Reader = t
	if h.comma == '\t' || len(h.cells) == 1 { // most programs write these without quoting
		r.raw = new(bytes.Buffer)
		in = io.TeeReader(t, r.raw)
	}
	rows := csv.NewReader(in)
	rows.Comma, rows.FieldsPerRecord, rows.ReuseRecord, rows.TrimLeadingSpace = h.comma, -1, true, h.spaced()
	r.rows = rows
	return r
}

// readRow returns the next row, even if it is empty or the header.
func (r *cellReader) readRow() (line int, cells []string, err error) {
	r.text.begin()
	if r.raw != nil {
		r.raw.Reset()
	}
	if cells, err = r.rows.Read(); err == nil {
		line, _ = r.rows.FieldPos(0)
		return line, cells, nil
	}
	// LazyQuotes would also accept a quote that is never closed, and make one cell of all the rows after it.
	bad, ok := errors.AsType[*csv.ParseError](err)
	if !ok || r.raw == nil || r.text.err != nil || !errors.Is(bad.Err, csv.ErrBareQuote) || bad.StartLine != bad.Line {
		return 0, nil, err
	}
	cells = strings.Split(strings.Trim(r.raw.String(), "\n"), string(r.header.comma))
	for i, cell := range cells {
		if quotedCell.MatchString(cell) {
			cells[i] = strings.ReplaceAll(cell[1:len(cell)-1], `""`, `"`)
		} else if strings.HasPrefix(cell, `"`) {
			return 0, nil, err
		}
	}
	return bad.Line, cells, nil
}

var (
	// totalWord begins the row of sums that spreadsheets put below a table. In lower case, most of these
	// words are as likely to be data.
	totalWord  = regexp.MustCompile(`^((?i:(grand |sub)?totals?)|Sum|SUM|Summe|Gesamt|Gesamtergebnis|Ergebnis|Totale|Totaal|Somme|Suma):?$`)
	quotedCell = regexp.MustCompile(`^"([^"]|"")*"$`)
	figure     = regexp.MustCompile(`^[^\pL]*$`)
)

// read returns the next row, which is valid until the next call, or io.EOF. It rejects a last row that is
// a total, which would otherwise become a task.
func (r *cellReader) read() (line int, cells []string, err error) {
	if line, cells, r.ahead = r.line, r.ahead, nil; cells == nil {
		if line, cells, err = r.skipToData(); err != nil {
			return 0, nil, err
		}
	}
	r.count++
	first := slices.IndexFunc(cells, filled)
	word := strings.TrimSpace(cells[first])
	if r.totals || !totalWord.MatchString(word) {
		return line, cells, nil
	}
	r.totals = true
	if r.count == 1 || !allMatch(cells[first+1:], figure) {
		return line, cells, nil
	}
	cells = slices.Clone(cells)
	if r.line, r.ahead, err = r.skipToData(); errors.Is(err, io.EOF) {
		return 0, nil, wrong(line, "the last row, %q, looks like a total row: remove it, or move it up if it is data", word)
	}
	return line, cells, err
}

// strayDoubts warns if the row that was just read may not be meant as data.
func (r *cellReader) strayDoubts(cells []string) []string {
	return append(commentDoubts(cells), r.notes.doubts(cells, r.header.comma)...)
}

// skipToData reads rows until one is neither a header nor empty.
func (r *cellReader) skipToData() (line int, cells []string, err error) {
	for {
		line, cells, err := r.readRow()
		if errors.Is(err, io.EOF) {
			return 0, nil, io.EOF
		}
		if err != nil {
			return 0, nil, r.fault(err)
		}
		if line <= r.header.line || !slices.ContainsFunc(cells, filled) || r.header.repeated(cells) {
			continue
		}
		return line, cells, r.header.checkRow(line, cells)
	}
}

func (r *cellReader) fault(err error) error {
	if bad, ok := errors.AsType[*csv.ParseError](err); ok && r.text.err == nil {
		return wrong(bad.Line, "column %d: %w: enclose text that contains quotes in quotes, and double each inner quote", bad.Column, bad.Err)
	}
	return r.text.fault(err)
}

// unnamed is the error for a cell without a column.
func unnamed(line, index int, cell string) error {
	return wrong(line, "cell %d, %.40q, has no name in the header: quote text that contains separators, or name the column", index+1, cell)
}
