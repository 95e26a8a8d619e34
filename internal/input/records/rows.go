package records

import (
	"bufio"
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Row is a record with user-defined column names and text values.
type Row struct {
	Line          int
	Names, Values []string // of equal length; rows may share one Names slice
	Doubts        []string // warnings, as in Record
}

// Lines iterates over the lines of a text, without their line endings. It stops after the first
// error, which is an *Error.
func Lines(in io.Reader) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		t, err := newTextReader(in)
		if err != nil {
			yield("", err)
			return
		}
		lines := bufio.NewScanner(t)
		lines.Buffer(nil, MaxRecordBytes+1)
		for ; lines.Scan() && t.err == nil; t.beginRecord() {
			if _, err := t.checkUTF16(Record{Line: t.line, Data: lines.Bytes()}); !yield(lines.Text(), err) || err != nil {
				return
			}
		}
		if err := lines.Err(); err != nil {
			yield("", t.wrapError(err))
		}
	}
}

// Rows iterates over a table with a header, or over JSON or YAML objects. wanted lists likely
// column names, which distinguish the header from a title. An empty input has no rows. Rows stops
// after the first error, which is an *Error.
func Rows(in io.Reader, name string, wanted []string) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		read, err := newRowReader(in, name, wanted)
		for err == nil {
			var row Row
			if row, err = read(); err == nil && !yield(row, nil) {
				return
			}
		}
		if !errors.Is(err, io.EOF) {
			yield(Row{}, err)
		}
	}
}

// SameName reports whether two names of a column differ at most in case, spaces and hyphens.
func SameName(a, b string) bool { return a == b || normalizeKey(a) == normalizeKey(b) }

func newRowReader(in io.Reader, name string, wanted []string) (func() (Row, error), error) {
	t, err := newTextReader(in)
	if err != nil {
		return nil, err
	}
	head, err := t.in.Peek(headBytes) // an error after the head recurs when reading reaches it
	if len(head) == 0 && !errors.Is(err, io.EOF) {
		return nil, t.wrapError(err)
	}
	o := Options{Name: name}
	for _, key := range wanted {
		o.Keys = append(o.Keys, normalizeKey(key))
	}
	ext := strings.ToLower(filepath.Ext(name))
	switch lines := significantLines(head); {
	case len(lines) == 0 && errors.Is(err, io.EOF):
		return nil, io.EOF
	case slices.Contains(yamlExtensions, ext):
		return objectRows(newYAMLReader(t, o, head)), nil
	case slices.Contains(jsonExtensions, ext), !slices.Contains(tableExtensions, ext) && len(lines) > 0 && bytes.ContainsAny(lines[0][:1], "{["):
		return objectRows(newJSONReader(t, o.countOpeningTokens(head)).next), nil
	}
	h, err := o.findHeader(head)
	if h.line > 0 && err != nil {
		return nil, err
	}
	// A header that starts with a tab is tab-separated, and its first column has no name. The tab
	// is not leading whitespace.
	if len(h.cells) == 1 && strings.HasPrefix(h.cells[0], "\t") {
		h = o.findHeaderWith('\t', head)
	}
	var warnings []string
	if h.line == 0 {
		h = guessHeader(head)
		warnings = []string{fmt.Sprintf("the row %.60q is taken as the header, and is not an input", strings.Join(h.cells, string(h.separator)))}
	}
	return tableRows(newCellReader(t, h), warnings)
}

var rowNumberPattern = regexp.MustCompile(`^\d+$`)

// guessHeader finds a table's header without knowing any column names. It picks the separator that
// yields the most cells. The header is the first non-empty row, unless that row has only one cell
// and the second has more. The first row is then taken to be a title.
func guessHeader(head []byte) header {
	choices := separators
	separator, declared := declaredSeparator(head)
	if declared {
		choices = separator
	}
	best, maxCells := header{separator: ','}, 0
	for _, separator := range choices {
		rows := newHeadCSVReader(head, separator)
		var first header
		for seen := 0; seen < 2; {
			cells, err := rows.Read()
			if err != nil {
				break
			}
			line, _ := rows.FieldPos(0)
			n := len(slices.DeleteFunc(slices.Clone(cells), func(cell string) bool { return !isNonBlank(cell) }))
			if n == 0 || strings.HasPrefix(cells[0], "#") || (declared && line == 1) {
				continue
			}
			h := header{line: line, separator: separator, cells: cells}
			seen++
			if seen == 1 {
				first = h
			} else if len(cells) == len(first.cells) && !isNonBlank(first.cells[0]) && rowNumberPattern.MatchString(cells[0]) {
				h = first // the header of a table with an unnamed index column
			}
			if n > maxCells && (seen == 1 || maxCells == 1) {
				best, maxCells = h, n
			}
		}
	}
	return best
}

// newHeadCSVReader returns a CSV reader for the start of a text that tolerates any use of quotes.
func newHeadCSVReader(head []byte, separator rune) *csv.Reader {
	rows := csv.NewReader(&textReader{in: bufio.NewReaderSize(bytes.NewReader(head), headBytes), atLineStart: true, recordBudget: headBytes})
	rows.Comma = separator
	rows.FieldsPerRecord = -1
	rows.LazyQuotes = true
	return rows
}

var decimalCommaPattern = regexp.MustCompile(`^-?\d[\d.]*,\d+([eE][-+]?\d+)?$`)

// tableRows returns a reader for the cells of named columns, with surrounding spaces trimmed. It
// skips unnamed columns, such as the index that pandas and R write. Text after the last named
// column is an error, because it probably comes from an unquoted separator.
func tableRows(r *cellReader, warnings []string) (func() (Row, error), error) {
	var names []string
	last := 0 // the index of the last named column
	for i, name := range r.header.cells {
		name = strings.TrimSpace(name)
		if name == "" {
			continue
		}
		last = i
		if slices.Contains(names, name) {
			return nil, errorAtLine(r.header.line, "two columns are named %s", name)
		}
		names = append(names, name)
	}
	warned := false
	return func() (Row, error) {
		line, cells, err := r.read()
		if err != nil {
			return Row{}, err
		}
		row := Row{Line: line, Names: names, Doubts: append(warnings, r.nonDataWarnings(cells)...)}
		warnings = nil
		for i, cell := range cells {
			cell = strings.TrimSpace(cell)
			if i >= len(r.header.cells) || !isNonBlank(r.header.cells[i]) {
				if cell != "" && i > last {
					return row, unnamedCellError(line, i, cell)
				}
				continue
			}
			if _, err := r.text.checkUTF16(Record{Line: line, Data: []byte(cell)}); err != nil {
				return row, err
			}
			if !warned && decimalCommaPattern.MatchString(cell) {
				warned = true
				row.Doubts = append(row.Doubts, fmt.Sprintf("%s is passed as written, with its comma: most programs expect numbers such as 1234.5", cell))
			}
			row.Values = append(row.Values, cell)
		}
		return row, nil
	}, nil
}

// objectRows returns a reader that converts each object to a row with its members in order. Any
// other value becomes a row with one unnamed value.
func objectRows(read nextFunc) func() (Row, error) {
	return func() (Row, error) {
		r, err := read()
		if err != nil {
			return Row{}, err
		}
		if r.Data[0] != '{' {
			return Row{Line: r.Line, Names: []string{""}, Values: []string{jsonToText(r.Data)}, Doubts: r.Doubts}, nil
		}
		row := Row{Line: r.Line, Doubts: r.Doubts}
		members := json.NewDecoder(bytes.NewReader(r.Data))
		for _, err = members.Token(); err == nil && members.More(); {
			var name json.Token
			var value json.RawMessage
			if name, err = members.Token(); err == nil {
				err = members.Decode(&value)
				row.Names, row.Values = append(row.Names, fmt.Sprint(name)), append(row.Values, jsonToText(value))
			}
		}
		if err != nil {
			return row, errorAtLine(r.Line, "%w", err)
		}
		return row, nil
	}
}

// jsonToText returns a string without its quotes, null as "", and any other value as compact JSON.
func jsonToText(value json.RawMessage) string {
	var text string
	if json.Unmarshal(value, &text) == nil {
		return text
	}
	var compact bytes.Buffer
	_ = json.Compact(&compact, value) // the value has already been decoded once
	return compact.String()
}
