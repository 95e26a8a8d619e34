package records

import (
	"bytes"
	"slices"
	"strings"
)

// header is the row with the names of the columns.
type header struct {
	line         int
	separator    rune
	cells        []string
	extraRowLine int // the line of the second row above it that has text; 0: there is a title at most
}

// separators are what spreadsheets put between cells. Which one depends on the language of the system.
const separators = ",;\t|"

// columnAliases are other names of columns: a single label is one.
var columnAliases = map[string]string{"label": "labels"}

// findHeader finds the separator and the row with the most keys. A title may stand above them. More rows are rather
// records without a header, one of which happens to have a key as its text.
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

// declaredSeparator is the separator of a first line like sep=; which spreadsheets write for each other.
func declaredSeparator(head []byte) (separator string, ok bool) {
	line := bytes.TrimPrefix(head, []byte("\ufeff"))
	if end := bytes.IndexAny(line, "\r\n"); end >= 0 {
		line = line[:end]
	}
	separator, ok = strings.CutPrefix(strings.ToLower(strings.Trim(string(line), `"`)), "sep=")
	return separator, ok && len(separator) == 1 && strings.Contains(separators, separator)
}

// findHeaderWith returns the first row that has a key when cells end with comma.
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
		if !slices.ContainsFunc(cells, isNonBlank) || strings.HasPrefix(cells[0], "#") || declared && line == 1 {
			continue
		}
		if titles++; titles == 2 {
			extraRowLine = line
		}
	}
}

// isRepeatedBy reports whether a row is the header once more, as where files were joined.
func (h header) isRepeatedBy(cells []string) bool {
	return slices.EqualFunc(h.cells, cells, func(a, b string) bool { return strings.TrimSpace(a) == strings.TrimSpace(b) })
}

// hasSpaceAfterSeparators reports whether a space follows each separator, as people type lists.
func (h header) hasSpaceAfterSeparators() bool {
	return len(h.cells) > 1 && !slices.ContainsFunc(h.cells[1:], func(cell string) bool { return !strings.HasPrefix(cell, " ") })
}

// normalizeKey returns a key as keys are written. Spreadsheets begin words with capitals, and people put blanks between them.
func normalizeKey(key string) string {
	return strings.NewReplacer(" ", "_", "-", "_").Replace(strings.ToLower(strings.TrimSpace(key)))
}

// columnPath returns the name of a column as a path. The names within an object are the handler's: their spelling is certain
// only if that of the key is.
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

// countKnownKeys counts the cells that name a key or a part of one.
func (o Options) countKnownKeys(cells []string) (n int) {
	for _, cell := range cells {
		key, _, _ := strings.Cut(cell, ".")
		if key = normalizeKey(key); slices.Contains(o.Keys, key) || slices.Contains(o.Keys, columnAliases[key]) {
			n++
		}
	}
	return n
}
