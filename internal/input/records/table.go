package records

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
)

// tableReader reads the rows below a header whose cells are keys. A cell is a string unless its
// column declares a type. Empty cells are omitted.
type tableReader struct {
	*cellReader
	columns []column
}

// column describes how the cells of one column are stored in a record.
type column struct {
	name string
	// path is the column's name, split at its dots. For example, the column payload.to is stored
	// under the key "to" in the object "payload".
	path            []string
	allowsJSON      bool // cells may be JSON objects and lists
	keepsWhitespace bool // whitespace around cells is significant
	cellType        cellType
	// needsTypeCheck applies to a column that declares no type, and that is nested under a key in
	// Options.Values. Its cells become strings, so a cell that looks like a number or a boolean
	// deserves a warning. The flag is cleared once the column's first non-empty cell has been
	// checked.
	needsTypeCheck bool
}

func newTableReader(t *textReader, o Options, head []byte) (nextFunc, error) {
	h, err := o.findHeader(head)
	if err != nil {
		return nil, err
	}
	tab := &tableReader{cellReader: newCellReader(t, h)}
	for _, name := range h.cells {
		name, typed := cutType(strings.TrimSpace(name))
		path, unambiguous := o.columnPath(name)
		if !unambiguous {
			return nil, errorAtLine(h.line, "column %q: want %s. followed by the name in its exact case", name, path[0])
		}
		if name != "" && slices.ContainsFunc(tab.columns, func(c column) bool { return slices.Equal(c.path, path) }) {
			return nil, errorAtLine(h.line, "two columns are named %s", name)
		}
		if slices.Contains(path, "") && name != "" {
			return nil, errorAtLine(h.line, "column %q: want a key, or KEY.NAME for one in an object", name)
		}
		tab.columns = append(tab.columns, column{
			name: name, path: path, allowsJSON: slices.Contains(o.Objects, strings.Join(path, ".")), keepsWhitespace: o.keepsWhitespace(path),
			cellType: typed, needsTypeCheck: typed == untyped && slices.ContainsFunc(path[:len(path)-1], func(key string) bool { return slices.Contains(o.Values, key) }),
		})
	}
	return tab.next, nil
}

// keepsWhitespace reports whether Exact lists a path or one of its ancestors.
func (o Options) keepsWhitespace(path []string) bool {
	for n := range path {
		if slices.Contains(o.Exact, strings.Join(path[:n+1], ".")) {
			return true
		}
	}
	return false
}

func (tab *tableReader) next() (Record, error) {
	line, cells, err := tab.read()
	if err != nil {
		return Record{}, err
	}
	object, err := tab.rowToObject(line, cells)
	if err != nil {
		return Record{}, err
	}
	data, err := json.Marshal(object)
	if err != nil {
		return Record{}, errorAtLine(line, "%w", err)
	}
	return tab.text.checkUTF16(Record{Line: line, Data: data, Doubts: slices.Concat(tab.nonDataWarnings(cells), tab.typeWarnings(cells))})
}

func isNonBlank(cell string) bool { return strings.TrimSpace(cell) != "" }

// rowToObject stores the cells of a row under the keys of the header.
func (tab *tableReader) rowToObject(line int, cells []string) (map[string]any, error) {
	object := make(map[string]any)
	for i, cell := range cells {
		if !isNonBlank(cell) {
			continue
		}
		if i >= len(tab.columns) || tab.columns[i].name == "" {
			return nil, unnamedCellError(line, i, cell)
		}
		if strings.ContainsRune(cell, 0) {
			return nil, errorAtLine(line, "%s: a zero byte", tab.columns[i].name)
		}
		if err := tab.columns[i].put(object, cell); err != nil {
			return nil, &Error{Line: line, Err: err}
		}
	}
	return object, nil
}

// put stores a cell in the object for its row.
func (c column) put(object map[string]any, cell string) error {
	if !c.keepsWhitespace {
		cell = strings.TrimSpace(cell)
	}
	last := len(c.path) - 1
	for _, key := range c.path[:last] {
		if object[key] == nil {
			object[key] = make(map[string]any)
		}
		inner, ok := object[key].(map[string]any)
		if !ok {
			return errors.New(c.name + ": given together with " + key + ", want one of them")
		}
		object = inner
	}
	if object[c.path[last]] != nil {
		return errors.New(c.name + ": given together with its parts, want one of them")
	}
	if c.cellType != untyped {
		value, err := c.cellType.parse(cell)
		if err != nil {
			return errors.New(c.name + ": " + err.Error())
		}
		object[c.path[last]] = value
		return nil
	}
	object[c.path[last]] = cell
	if text := strings.TrimSpace(cell); c.allowsJSON && (text[0] == '{' || text[0] == '[') && json.Valid([]byte(text)) {
		if key, _, duplicate := findDuplicateKey([]byte(text)); duplicate {
			return errors.New(c.name + ": duplicate key " + key)
		}
		object[c.path[last]] = json.RawMessage(text)
	}
	return nil
}
