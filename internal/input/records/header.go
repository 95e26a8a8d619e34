package records

import (
	"bytes"
	"slices"
	"strings"
)

// header is the row with the names of the columns.
type header struct {
	line      int
	separator rune
	cells     []string
	// extraRowLine is the line of the second non-empty row above the header, or 0 if there is at
	// most a title.
	extraRowLine int
}

// separators are the characters that spreadsheets put between cells, depending on the system's
// locale.
const separators = ",;\t|"

// columnAliases maps alternative column prefixes to keys, so that label.NAME means labels.NAME.
var columnAliases = map[string]string{"label": "labels"}

// findHeader finds the separator and the header row that yield the most known keys. One row, such
// as the table's title, may precede the header. Further rows above it are an error: they are
// probably data without a header, and the supposed header is a data row that happens to contain a
// key.
func (o Options) findHeader(head []byte) (header, error) {
	choices := separators
	if separator, ok := declaredSeparator(head); ok {
		choices = separator
	}
	var best header
	for _, separator := range choices {
		if h := o.findHeaderWith(separator, head); o.countKnownKeys(h.cells) > o.countKnownKeys(best.cells) {
			best = h
		}
	}
	if best.line == 0 {
		return best, errorAtLine(0, "no header: want a first row with keys, such as %s", strings.Join(o.Keys[:min(len(o.Keys), 4)], ","))
	}
	if best.extraRowLine > 0 {
		return best, errorAtLine(best.extraRowLine, "a second row above the header, which is line %d: want the header first, or one title above it", best.line)
	}
	return best, nil
}

// declaredSeparator returns the separator from a first line such as sep=; which some spreadsheets
// write.
func declaredSeparator(head []byte) (separator string, ok bool) {
	line := bytes.TrimPrefix(head, []byte("\ufeff"))
	if end := bytes.IndexAny(line, "\r\n"); end >= 0 {
		line = line[:end]
	}
	separator, ok = strings.CutPrefix(strings.ToLower(strings.Trim(string(line), `"`)), "sep=")
	return separator, ok && len(separator) == 1 && strings.Contains(separators, separator)
}

// findHeaderWith returns the first row that contains a known key when it is split at separator.
func (o Options) findHeaderWith(separator rune, head []byte) header {
	rows := newHeadCSVReader(head, separator)
	_, declared := declaredSeparator(head)
	titles, extraRowLine := 0, 0
	for {
		cells, err := rows.Read()
		if err != nil {
			return header{}
		}
		line, _ := rows.FieldPos(0)
		if o.countKnownKeys(cells) > 0 {
			return header{line, separator, cells, extraRowLine}
		}
		if !slices.ContainsFunc(cells, isNonBlank) || strings.HasPrefix(cells[0], "#") || (declared && line == 1) {
			continue
		}
		titles++
		if titles == 2 {
			extraRowLine = line
		}
	}
}

// isRepeatedBy reports whether a row repeats the header, as happens in concatenated files.
func (h header) isRepeatedBy(cells []string) bool {
	return slices.EqualFunc(h.cells, cells, func(a, b string) bool { return strings.TrimSpace(a) == strings.TrimSpace(b) })
}

// hasSpaceAfterSeparators reports whether a space follows each separator, as in hand-typed lists.
func (h header) hasSpaceAfterSeparators() bool {
	return len(h.cells) > 1 && !slices.ContainsFunc(h.cells[1:], func(cell string) bool { return !strings.HasPrefix(cell, " ") })
}

// normalizeKey converts a column name to snake_case. Spreadsheets capitalize words, and users put
// spaces between them.
func normalizeKey(key string) string {
	return strings.NewReplacer(" ", "_", "-", "_").Replace(strings.ToLower(strings.TrimSpace(key)))
}

// columnPath splits a column name such as payload.to at its dots. If the first element is a known
// key, it is converted to snake_case. The other elements are names that the user's code defines, so
// they are kept as written. unambiguous is false if there are such elements and the first element
// needed converting, because their spelling may then be wrong too.
func (o Options) columnPath(name string) (path []string, unambiguous bool) {
	path = strings.Split(name, ".")
	key := normalizeKey(path[0])
	unambiguous = len(path) == 1 || key == path[0]
	if full, found := columnAliases[key]; found && len(path) > 1 {
		key = full
	}
	if slices.Contains(o.Keys, key) {
		path[0] = key
	}
	return path, unambiguous
}

// countKnownKeys counts the cells that name a known key, or a member of one.
func (o Options) countKnownKeys(cells []string) (n int) {
	for _, cell := range cells {
		key, _, _ := strings.Cut(cell, ".")
		key = normalizeKey(key)
		if slices.Contains(o.Keys, key) || slices.Contains(o.Keys, columnAliases[key]) {
			n++
		}
	}
	return n
}
