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

// rowWriter writes the rows of a download in one file format.
type rowWriter interface {
	contentType() string
	add(row json.RawMessage) error
	finish(more bool) error // more is set if the list was truncated
}

func newRowWriter(w io.Writer, list downloadSpec, format string) rowWriter {
	if format == "json" {
		return &jsonRowWriter{w: w, name: list.rowsField}
	}
	return &csvRowWriter{w: csv.NewWriter(w), underlying: w, list: list}
}

// truncationNotice is written into a file that does not contain the whole list.
var truncationNotice = fmt.Sprintf("truncated: these are the first %d rows; use a narrower filter to export the rest", maxDownloadRows)

// jsonRowWriter writes a file that looks like one API response with the rows of all pages.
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

// csvRowWriter writes a column for each field path. The file starts with a byte order mark, by
// which spreadsheets recognize UTF-8.
type csvRowWriter struct {
	w          *csv.Writer
	underlying io.Writer
	list       downloadSpec
	started    bool
}

func (f *csvRowWriter) contentType() string { return "text/csv; charset=utf-8" }

func (f *csvRowWriter) writeHeader() error {
	if f.started {
		return nil
	}
	f.started = true
	if _, err := io.WriteString(f.underlying, "\ufeff"); err != nil {
		return err
	}
	return f.w.Write(f.list.columns)
}

func (f *csvRowWriter) add(row json.RawMessage) error {
	if err := f.writeHeader(); err != nil {
		return err
	}
	var fields map[string]any
	d := json.NewDecoder(bytes.NewReader(row))
	d.UseNumber() // preserve numbers exactly
	if err := d.Decode(&fields); err != nil {
		return err
	}
	if f.list.completeRow != nil {
		f.list.completeRow(fields)
	}
	cells := make([]string, len(f.list.columns))
	for i, path := range f.list.columns {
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

// fieldAtPath returns the field at a dotted path in decoded JSON, or nil.
func fieldAtPath(v any, path string) any {
	for name := range strings.SplitSeq(path, ".") {
		fields, _ := v.(map[string]any)
		v = fields[name]
	}
	return v
}

// embeddedFormula matches the start of a formula in the middle of a text. In locales where a
// semicolon separates cells, spreadsheets split the file at semicolons and line breaks, and ignore
// quotes in the middle of a cell.
var embeddedFormula = regexp.MustCompile(`([;\r\n])([=+\-@＝＋－＠])`)

// csvCell formats a value as a CSV cell. To prevent formula injection, it puts an apostrophe before
// text that looks like a formula. Spreadsheets treat the apostrophe as the marker of plain text.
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

// flattenValue formats decoded JSON as text. It joins the elements of a list, or the KEY=VALUE
// pairs of an object, with spaces.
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
