package jsoncodec

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"math"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
)

// Read replaces the content of m with the message in data, to which m keeps no reference. If it
// reports false, m has undefined content, and protojson must decode data.
func Read(data []byte, m proto.Message) bool {
	proto.Reset(m)
	r := reader{rest: data}
	if !r.root(m) {
		return false
	}
	r.skipSpace()
	return !r.failed && len(r.rest) == 0
}

// maxDepth limits the nesting of lists and objects. It bounds the stack, because tasks can contain
// tasks.
const maxDepth = 16

// reader consumes JSON. A failure discards the remaining input, so that all loops terminate.
type reader struct {
	rest   []byte
	depth  int
	failed bool
}

func (r *reader) fail() { r.rest, r.failed = nil, true }

func (r *reader) skipSpace() {
	for len(r.rest) > 0 && (r.rest[0] == ' ' || r.rest[0] == '\n' || r.rest[0] == '\r' || r.rest[0] == '\t') {
		r.rest = r.rest[1:]
	}
}

// consume skips c and returns true if c is the next token.
func (r *reader) consume(c byte) bool {
	r.skipSpace()
	if len(r.rest) == 0 || r.rest[0] != c {
		return false
	}
	r.rest = r.rest[1:]
	return true
}

func (r *reader) expect(c byte) {
	if !r.consume(c) {
		r.fail()
	}
}

// open consumes the start of an object or a list, and reports whether it has any items.
func (r *reader) open(opening, closing byte) bool {
	r.expect(opening)
	if r.consume(closing) {
		return false
	}
	r.depth++
	if r.depth > maxDepth {
		r.fail()
	}
	return !r.failed
}

// next reports whether another item follows. If not, it consumes the end of the object or list.
func (r *reader) next(closing byte) bool {
	if r.consume(',') {
		return true
	}
	r.expect(closing)
	r.depth--
	return false
}

// once records a field in the bit set seen, and fails if the field is a duplicate.
func (r *reader) once(seen *uint64, field int) {
	if *seen&(1<<field) != 0 {
		r.fail()
	}
	*seen |= 1 << field
}

// rawString returns the bytes of a quoted string without unescaping them. The caller must validate
// them, and reject backslashes.
func (r *reader) rawString() []byte {
	r.expect('"')
	n := bytes.IndexByte(r.rest, '"')
	if n < 0 {
		r.fail()
		return nil
	}
	raw := r.rest[:n]
	r.rest = r.rest[n+1:]
	return raw
}

func (r *reader) key() []byte {
	name := r.rawString()
	r.expect(':')
	return name
}

func readList[T any](r *reader, read func() T) (items []T) {
	for more := r.open('[', ']'); more; more = r.next(']') {
		items = append(items, read())
	}
	return items
}

func readMessages[T any](r *reader, read func(*T) *T) []*T {
	return readList(r, func() *T { return read(new(T)) })
}

func readMap[T any](r *reader, read func() T) map[string]T {
	items := make(map[string]T)
	for more := r.open('{', '}'); more; more = r.next('}') {
		key := r.text()
		if _, duplicate := items[key]; duplicate {
			r.fail()
		}
		r.expect(':')
		items[key] = read()
	}
	return items
}

func (r *reader) text() string {
	r.skipSpace()
	quoted := r.rest
	r.expect('"')
	escaped := false
	for i := 0; i < len(r.rest) && r.rest[i] >= ' '; i++ {
		switch r.rest[i] {
		case '\\':
			escaped = true
			i++
		case '"':
			r.rest = r.rest[i+1:]
			return r.unquote(quoted[:i+2], escaped)
		}
	}
	r.fail()
	return ""
}

func (r *reader) unquote(quoted []byte, escaped bool) string {
	if !escaped && utf8.Valid(quoted) {
		return string(quoted[1 : len(quoted)-1])
	}
	// encoding/json substitutes U+FFFD for input that protojson rejects: invalid UTF-8 and unpaired
	// surrogates.
	var s string
	if json.Unmarshal(quoted, &s) != nil || strings.ContainsRune(s, utf8.RuneError) {
		r.fail()
	}
	return s
}

func (r *reader) blob() []byte {
	encoded := r.rawString()
	b, err := base64.StdEncoding.AppendDecode(nil, encoded)
	if err != nil || base64.StdEncoding.EncodedLen(len(b)) != len(encoded) { // the decoder skips line breaks
		r.fail()
	}
	return b
}

func (r *reader) flag() bool {
	r.skipSpace()
	rest, set := bytes.CutPrefix(r.rest, []byte("true"))
	if !set {
		var unset bool
		rest, unset = bytes.CutPrefix(r.rest, []byte("false"))
		if !unset {
			r.fail()
			return false
		}
	}
	r.rest = rest
	return set
}

func (r *reader) enum(values map[string]int32) int32 {
	v, ok := values[string(r.rawString())]
	if !ok {
		r.fail()
	}
	return v
}

// number reads an integer from 0 to maxValue, with or without quotes.
func (r *reader) number(maxValue uint64) uint64 {
	var digits []byte
	r.skipSpace()
	if len(r.rest) > 0 && r.rest[0] == '"' {
		digits = r.rawString()
	} else {
		n := 0
		for n < len(r.rest) && r.rest[n]-'0' <= 9 {
			n++
		}
		digits, r.rest = r.rest[:n], r.rest[n:]
	}
	return r.parseDigits(digits, maxValue)
}

// parseDigits parses a decimal number. It fails on a leading zero, and on a value above maxValue.
func (r *reader) parseDigits(digits []byte, maxValue uint64) (v uint64) {
	if len(digits) == 0 || (len(digits) > 1 && digits[0] == '0') {
		r.fail()
	}
	for _, c := range digits {
		d := uint64(c - '0')
		if d > 9 || v > (maxValue-d)/10 {
			r.fail()
			return 0
		}
		v = 10*v + d
	}
	return v
}

func (r *reader) uint64() uint64 { return r.number(math.MaxUint64) }
func (r *reader) uint32() uint32 { return uint32(r.number(math.MaxUint32)) }

func (r *reader) int32() int32 {
	r.skipSpace()
	if len(r.rest) > 1 && r.rest[0] == '-' && r.rest[1]-'0' <= 9 {
		r.rest = r.rest[1:]
		return int32(-int64(r.number(-math.MinInt32)))
	}
	return int32(r.number(math.MaxInt32))
}

// maxDurationSeconds is the limit of a protobuf Duration: 10,000 years.
const maxDurationSeconds = 315_576_000_000

func (r *reader) duration() *durationpb.Duration {
	number, ok := bytes.CutSuffix(r.rawString(), []byte("s"))
	whole, fraction, _ := bytes.Cut(number, []byte("."))
	if !ok || len(fraction) > 9 {
		r.fail()
		return nil
	}
	padded := []byte("1000000000") // the leading 1 allows the fraction to start with zeros
	copy(padded[1:], fraction)
	return &durationpb.Duration{Seconds: int64(r.parseDigits(whole, maxDurationSeconds)), Nanos: int32(r.parseDigits(padded, 2e9) - 1e9)}
}
