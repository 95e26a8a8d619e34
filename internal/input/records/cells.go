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

// cellReader reads the data rows below a table's header.
type cellReader struct {
	text   *textReader
	rows   *csv.Reader
	header header
	notes  nonDataRowFinder
	raw    *bytes.Buffer // raw text of the last row; nil if bare quotes in cells are errors

	rowCount      int      // data rows read so far
	sawTotalWord  bool     // an earlier row began like a total row, so such words are data
	lookahead     []string // the next row, if it has already been read
	lookaheadLine int
}

func newCellReader(t *textReader, h header) *cellReader {
	r := &cellReader{text: t, header: h}
	var in io.Reader = t
	if h.separator == '\t' || len(h.cells) == 1 { // most programs write such tables without quoting
		r.raw = new(bytes.Buffer)
		in = io.TeeReader(t, r.raw)
	}
	rows := csv.NewReader(in)
	rows.Comma = h.separator
	rows.FieldsPerRecord = -1
	rows.ReuseRecord = true
	rows.TrimLeadingSpace = h.hasSpaceAfterSeparators()
	r.rows = rows
	return r
}

// readRow returns the next row, even if it is empty or the header.
func (r *cellReader) readRow() (line int, cells []string, err error) {
	r.text.beginRecord()
	if r.raw != nil {
		r.raw.Reset()
	}
	if cells, err = r.rows.Read(); err == nil {
		line, _ = r.rows.FieldPos(0)
		return line, cells, nil
	}
	// Tolerate a quote inside an unquoted cell by splitting the row's raw text at the separators.
	// The option csv.Reader.LazyQuotes is no alternative, because it also accepts an unclosed
	// quote, and then merges all following rows into one cell.
	parseErr, ok := errors.AsType[*csv.ParseError](err)
	if !ok || r.raw == nil || r.text.err != nil || !errors.Is(parseErr.Err, csv.ErrBareQuote) || parseErr.StartLine != parseErr.Line {
		return 0, nil, err
	}
	cells = strings.Split(strings.Trim(r.raw.String(), "\n"), string(r.header.separator))
	for i, cell := range cells {
		if quotedCellPattern.MatchString(cell) {
			cells[i] = strings.ReplaceAll(cell[1:len(cell)-1], `""`, `"`)
		} else if strings.HasPrefix(cell, `"`) {
			return 0, nil, err
		}
	}
	return parseErr.Line, cells, nil
}

var (
	// totalWordPattern matches the first cell of the row of sums that spreadsheets put below a
	// table. In lower case, most of these words are just as likely to be data.
	totalWordPattern  = regexp.MustCompile(`^((?i:(grand |sub)?totals?)|Sum|SUM|Summe|Gesamt|Gesamtergebnis|Ergebnis|Totale|Totaal|Somme|Suma):?$`)
	quotedCellPattern = regexp.MustCompile(`^"([^"]|"")*"$`)
	noLettersPattern  = regexp.MustCompile(`^[^\pL]*$`)
)

// read returns the next data row, which is valid until the next call, or io.EOF. It rejects a final
// row of totals, which would otherwise become a task.
func (r *cellReader) read() (line int, cells []string, err error) {
	line = r.lookaheadLine
	cells = r.lookahead
	r.lookahead = nil
	if cells == nil {
		if line, cells, err = r.skipToData(); err != nil {
			return 0, nil, err
		}
	}
	r.rowCount++
	first := slices.IndexFunc(cells, isNonBlank)
	word := strings.TrimSpace(cells[first])
	if r.sawTotalWord || !totalWordPattern.MatchString(word) {
		return line, cells, nil
	}
	r.sawTotalWord = true
	if r.rowCount == 1 || !allMatch(cells[first+1:], noLettersPattern) {
		return line, cells, nil
	}
	cells = slices.Clone(cells)
	if r.lookaheadLine, r.lookahead, err = r.skipToData(); errors.Is(err, io.EOF) {
		return 0, nil, errorAtLine(line, "the last row, %q, looks like a total row: remove it, or move it up if it is data", word)
	}
	return line, cells, err
}

// nonDataWarnings returns warnings if the row that was just read may not be meant as data.
func (r *cellReader) nonDataWarnings(cells []string) []string {
	return append(commentWarnings(cells), r.notes.warnings(cells, r.header.separator)...)
}

// skipToData reads rows until one is neither a header nor empty.
func (r *cellReader) skipToData() (line int, cells []string, err error) {
	for {
		line, cells, err := r.readRow()
		if errors.Is(err, io.EOF) {
			return 0, nil, io.EOF
		}
		if err != nil {
			return 0, nil, r.wrapError(err)
		}
		if line <= r.header.line || !slices.ContainsFunc(cells, isNonBlank) || r.header.isRepeatedBy(cells) {
			continue
		}
		return line, cells, r.header.checkRow(line, cells)
	}
}

func (r *cellReader) wrapError(err error) error {
	if parseErr, ok := errors.AsType[*csv.ParseError](err); ok && r.text.err == nil {
		return errorAtLine(parseErr.Line, "column %d: %w: enclose text that contains quotes in quotes, and double each inner quote", parseErr.Column, parseErr.Err)
	}
	return r.text.wrapError(err)
}

// unnamedCellError returns the error for a cell whose column has no name in the header.
func unnamedCellError(line, index int, cell string) error {
	return errorAtLine(line, "cell %d, %.40q, has no name in the header: quote text that contains separators, or name the column", index+1, cell)
}
