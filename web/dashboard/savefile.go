package dashboard

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// rowWriter writes rows in one form.
type rowWriter interface {
	contentType() string
	add(row json.RawMessage) error
	finish(more bool) error // more: the list goes on behind the last row
}

func newRowWriter(w io.Writer, list downloadSpec, format string) rowWriter {
	if format == "json" {
		return &jsonRowWriter{w: w, name: list.rowsField}
	}
	return &csvRowWriter{w: csv.NewWriter(w), raw: w, columns: list.columns}
}

// truncationNotice says in the file itself that it is not the whole list.
var truncationNotice = fmt.Sprintf("truncated: these are the first %d rows; use a narrower filter to export the rest", maxDownloadRows)

// jsonRowWriter is an answer of the API with all pages in one.
type jsonRowWriter struct {
	w       io.Writer
	name    string
	started bool
}

func (f *jsonRowWriter) contentType() string { return "application/json" }

func (f *jsonRowWriter) add(row json.RawMessage) error {
	prefix := ",\n"
	if !f.started {
		f.started, prefix = true, fmt.Sprintf("{%q: [\n", f.name)
	}
	_, err := fmt.Fprintf(f.w, "%s%s", prefix, row)
	return err
}

func (f *jsonRowWriter) finish(more bool) error {
	text := "\n]}\n"
	if !f.started {
		text = fmt.Sprintf("{%q: []}\n", f.name)
	}
	if more {
		text = fmt.Sprintf("\n], \"note\": %q}\n", truncationNotice)
	}
	_, err := io.WriteString(f.w, text)
	return err
}

// csvRowWriter has a column for each path. It begins with the mark by which spreadsheets know UTF-8.
type csvRowWriter struct {
	w       *csv.Writer
	raw     io.Writer
	columns []string
	started bool
}

func (f *csvRowWriter) contentType() string { return "text/csv; charset=utf-8" }

func (f *csvRowWriter) writeHeader() error {
	if f.started {
		return nil
	}
	f.started = true
	if _, err := io.WriteString(f.raw, "\ufeff"); err != nil {
		return err
	}
	return f.w.Write(f.columns)
}

func (f *csvRowWriter) add(row json.RawMessage) error {
	if err := f.writeHeader(); err != nil {
		return err
	}
	var fields map[string]any
	d := json.NewDecoder(bytes.NewReader(row))
	d.UseNumber() // as it was written
	if err := d.Decode(&fields); err != nil {
		return err
	}
	cells := make([]string, len(f.columns))
	for i, path := range f.columns {
		cells[i] = csvCell(fieldAtPath(fields, path))
	}
	return f.w.Write(cells)
}

func (f *csvRowWriter) finish(more bool) error {
	if err := f.writeHeader(); err != nil {
		return err
	}
	if more {
		if err := f.w.Write([]string{"# " + truncationNotice}); err != nil {
			return err
		}
	}
	f.w.Flush()
	return f.w.Error()
}

// fieldAtPath returns the field at a path, nil if there is none.
func fieldAtPath(v any, path string) any {
	for name := range strings.SplitSeq(path, ".") {
		fields, _ := v.(map[string]any)
		v = fields[name]
	}
	return v
}

// embeddedFormula is where one may begin within a text. Where a semicolon separates cells, spreadsheets take
// this file apart there and at line breaks: quotes in the middle of a cell do not count.
var embeddedFormula = regexp.MustCompile(`([;\r\n])([=+\-@＝＋－＠])`)

// csvCell is a value as a spreadsheet takes it. A text that would be read as a formula gets an
// apostrophe, which spreadsheets take for the mark of a text.
func csvCell(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case json.Number:
		return v.String()
	case bool:
		return fmt.Sprint(v)
	}
	text := embeddedFormula.ReplaceAllString(flattenValue(v), "$1'$2")
	if text != "" && strings.ContainsRune("=+-@\t\r\n＝＋－＠", []rune(text)[0]) {
		return "'" + text
	}
	return text
}

// flattenValue is a text, or several joined by blanks: those of a list, and KEY=VALUE of a map.
func flattenValue(v any) string {
	var out []string
	switch v := v.(type) {
	case string:
		return v
	case []any:
		for _, x := range v {
			out = append(out, flattenValue(x))
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			out = append(out, key+"="+flattenValue(v[key]))
		}
	default:
		return fmt.Sprint(v)
	}
	return strings.Join(out, " ")
}
