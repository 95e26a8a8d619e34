package jsoncodec

import (
	"bytes"
	"encoding/base64"
	"encoding/json/jsontext"
	"maps"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// Append appends the JSON of a message to b. If it reports false, protojson must encode m.
func Append(b []byte, m any) ([]byte, bool) { return appendMessage(b, m, false) }

// AppendWithDefaults is like [Append], but includes zero values, as protojson's EmitDefaultValues does.
func AppendWithDefaults(b []byte, m any) ([]byte, bool) { return appendMessage(b, m, true) }

func appendMessage(b []byte, m any, defaults bool) ([]byte, bool) {
	w := writer{buf: b, defaults: defaults}
	if !w.root(m) || w.failed {
		return b, false
	}
	return w.buf, true
}

// writer appends JSON to buf. It decides from the previous byte whether a key or a list item needs
// a comma.
type writer struct {
	buf      []byte
	defaults bool // fields without presence are written even if they are zero
	failed   bool
}

// open writes the opening brace of an object. exists tells whether the message to be written is
// non-nil, and open returns it unchanged. A nil message makes the writer fail.
func (w *writer) open(exists bool) bool {
	w.buf, w.failed = append(w.buf, '{'), w.failed || !exists
	return exists
}

func (w *writer) close(bracket byte) { w.buf = append(w.buf, bracket) }

func (w *writer) comma() {
	if last := w.buf[len(w.buf)-1]; last != '{' && last != '[' {
		w.buf = append(w.buf, ',')
	}
}

// key writes an object key. name must include the quotes and the colon.
func (w *writer) key(name string) {
	w.comma()
	w.buf = append(w.buf, name...)
}

func writeList[T any](w *writer, items []T, write func(T)) {
	w.buf = append(w.buf, '[')
	for _, item := range items {
		w.comma()
		write(item)
	}
	w.close(']')
}

func writeMap[T any](w *writer, items map[string]T, write func(T)) {
	w.open(true)
	for _, key := range slices.Sorted(maps.Keys(items)) {
		w.comma()
		w.text(key)
		w.buf = append(w.buf, ':')
		write(items[key])
	}
	w.close('}')
}

func (w *writer) flag(v bool)     { w.buf = strconv.AppendBool(w.buf, v) }
func (w *writer) int32(v int32)   { w.buf = strconv.AppendInt(w.buf, int64(v), 10) }
func (w *writer) uint32(v uint32) { w.buf = strconv.AppendUint(w.buf, uint64(v), 10) }
func (w *writer) uint64(v uint64) { w.buf = append(strconv.AppendUint(append(w.buf, '"'), v, 10), '"') }

func (w *writer) double(v float64) {
	w.failed = w.failed || math.IsNaN(v) || math.IsInf(v, 0) // protojson writes these as strings
	w.buf = jsontext.AppendFloat(w.buf, v, 64)
}

func (w *writer) blob(v []byte) {
	w.buf = append(base64.StdEncoding.AppendEncode(append(w.buf, '"'), v), '"')
}

func (w *writer) enum(names map[int32]string, v int32) {
	if name, ok := names[v]; ok {
		w.text(name)
	} else {
		w.int32(v)
	}
}

// escapes maps each character that has a short escape sequence to the letter after the backslash.
var escapes = [256]byte{'"': '"', '\\': '\\', '\b': 'b', '\f': 'f', '\n': 'n', '\r': 'r', '\t': 't'}

func (w *writer) text(s string) {
	const hex = "0123456789abcdef"
	w.failed = w.failed || !utf8.ValidString(s)
	b, from := append(w.buf, '"'), 0
	for i := range len(s) {
		c := s[i]
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		b, from = append(b, s[from:i]...), i+1
		if letter := escapes[c]; letter != 0 {
			b = append(b, '\\', letter)
		} else {
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	w.buf = append(append(b, s[from:]...), '"')
}

func (w *writer) duration(d *durationpb.Duration) {
	if !d.IsValid() || d.GetSeconds() < 0 || d.GetNanos() < 0 {
		w.failed = true
		return
	}
	w.buf = strconv.AppendInt(append(w.buf, '"'), d.GetSeconds(), 10)
	w.fraction(d.GetNanos())
	w.buf = append(w.buf, 's', '"')
}

func (w *writer) timestamp(t *timestamppb.Timestamp) {
	if !t.IsValid() {
		w.failed = true
		return
	}
	b := t.AsTime().AppendFormat(append(w.buf, '"'), "2006-01-02T15:04:05Z07:00") // package time has a fast path for this layout
	w.buf = b[:len(b)-len("Z")]
	w.fraction(t.GetNanos())
	w.buf = append(w.buf, 'Z', '"')
}

// fraction writes nanoseconds with 0, 3, 6 or 9 digits.
func (w *writer) fraction(nanos int32) {
	if nanos == 0 {
		return
	}
	point := len(w.buf)
	w.buf = strconv.AppendInt(w.buf, 1e9+int64(nanos), 10)
	// Adding 1e9 has padded the fraction to nine digits behind a leading 1. Replace that 1 with the
	// decimal point.
	w.buf[point] = '.'
	for bytes.HasSuffix(w.buf, []byte("000")) {
		w.buf = w.buf[:len(w.buf)-3]
	}
}
