package show

import (
	"bytes"
	"encoding/json/jsontext"
	"fmt"
)

const (
	yamlIndent = 2
	// maxSimpleKeyBytes is the length above which the YAML library writes a key behind a question mark.
	maxSimpleKeyBytes = 128
)

// yamlWriter converts JSON to YAML in block style, and keeps the order of the keys. Its output is
// that of the YAML library's encoder, which is too slow for long lists. The zero value is ready to
// use, and can convert any number of values.
type yamlWriter struct {
	dec      jsontext.Decoder
	out      []byte
	unquoted []byte
}

// appendDocument appends a JSON value to b as a YAML document.
func (w *yamlWriter) appendDocument(b, data []byte) ([]byte, error) { return w.convert(b, data, 0) }

// appendItem appends a JSON value to b as an element of a list that is not indented.
func (w *yamlWriter) appendItem(b, data []byte) ([]byte, error) {
	return w.convert(append(b, "- "...), data, yamlIndent)
}

func (w *yamlWriter) convert(b, data []byte, indent int) ([]byte, error) {
	w.dec.Reset(bytes.NewBuffer(data), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	w.out = b
	if err := w.value(indent, false); err != nil {
		return nil, fmt.Errorf("convert to yaml: %w", err)
	}
	return w.out, nil
}

// value writes the next value, up to the end of its last line. indent is the column of its further
// lines. afterKey means that the current line ends with a key's colon.
func (w *yamlWriter) value(indent int, afterKey bool) error {
	kind := w.dec.PeekKind()
	if kind == '{' || kind == '[' {
		return w.container(kind, indent, afterKey)
	}
	if afterKey {
		w.out = append(w.out, ' ')
	}
	raw, err := w.dec.ReadValue()
	if err != nil {
		return err
	}
	if kind == '"' {
		w.out, err = appendYAMLString(w.out, w.unquote(raw), max(indent, yamlIndent))
	} else {
		w.out = append(w.out, raw...)
	}
	w.out = append(w.out, '\n')
	return err
}

// container is like value, for an object or a list.
func (w *yamlWriter) container(kind jsontext.Kind, indent int, afterKey bool) error {
	end, empty, writeEntry := jsontext.Kind('}'), "{}\n", w.member
	if kind == '[' {
		end, empty, writeEntry = ']', "[]\n", w.element
	}
	if _, err := w.dec.ReadToken(); err != nil {
		return err
	}
	switch isEmpty := w.dec.PeekKind() == end; {
	case isEmpty && afterKey:
		w.out = append(append(w.out, ' '), empty...)
	case isEmpty:
		w.out = append(w.out, empty...)
	case afterKey:
		w.out = append(w.out, '\n')
	}
	for startsLine := afterKey; w.dec.PeekKind() != end; startsLine = true {
		if startsLine {
			w.out = appendSpaces(w.out, indent)
		}
		if err := writeEntry(indent); err != nil {
			return err
		}
	}
	_, err := w.dec.ReadToken()
	return err
}

func (w *yamlWriter) element(indent int) error {
	w.out = append(w.out, "- "...)
	return w.value(indent+yamlIndent, false)
}

func (w *yamlWriter) member(indent int) error {
	raw, err := w.dec.ReadValue()
	if err != nil {
		return err
	}
	key := w.unquote(raw)
	isSimple := len(key) <= maxSimpleKeyBytes && !hasLineBreak(key)
	if !isSimple {
		w.out = append(w.out, "? "...)
	}
	if w.out, err = appendYAMLString(w.out, key, indent+yamlIndent); err != nil {
		return err
	}
	if isSimple {
		w.out = append(w.out, ':')
	} else {
		w.out = append(appendSpaces(append(w.out, '\n'), indent), ": "...)
	}
	return w.value(indent+yamlIndent, isSimple)
}

// unquote returns the text of a JSON string, which is valid until the next call.
func (w *yamlWriter) unquote(raw []byte) []byte {
	w.unquoted, _ = jsontext.AppendUnquote(w.unquoted[:0], raw) // it replaces invalid UTF-8, which is the only possible error
	return w.unquoted
}

func hasLineBreak(s []byte) bool {
	for _, c := range s {
		if c < ' ' || c > '~' {
			return bytes.ContainsAny(s, "\n\r\u0085\u2028\u2029")
		}
	}
	return false
}

func appendSpaces(b []byte, n int) []byte {
	for range n {
		b = append(b, ' ')
	}
	return b
}
