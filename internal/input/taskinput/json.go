package taskinput

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// validateJSON returns an error unless data is valid JSON in UTF-8. The other functions in this
// file rely on validated input.
func validateJSON(data []byte) error {
	if offset := indexInvalidUTF8(data); offset >= 0 {
		return fmt.Errorf("not UTF-8 (%s)", formatPosition(data, offset))
	}
	if json.Valid(data) {
		return nil
	}
	var raw json.RawMessage
	if err := json.NewDecoder(bytes.NewReader(data)).Decode(&raw); errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		return fmt.Errorf("the JSON ends within a value, after %d bytes", len(data))
	}
	err := json.Unmarshal(data, &raw)
	if syntaxErr, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("not JSON (%s): %w", formatPosition(data, int(syntaxErr.Offset)-1), err)
	}
	return fmt.Errorf("not JSON: %w", err)
}

// indexInvalidUTF8 returns the offset of the first byte that is not valid UTF-8, or -1.
func indexInvalidUTF8(data []byte) int {
	if utf8.Valid(data) {
		return -1
	}
	for i := 0; ; {
		c, n := utf8.DecodeRune(data[i:])
		if c == utf8.RuneError && n == 1 {
			return i
		}
		i += n
	}
}

// formatPosition formats a byte offset as "line LINE:COLUMN", counting from 1.
func formatPosition(data []byte, offset int) string {
	before := data[:min(max(offset, 0), len(data))]
	line := bytes.LastIndexByte(before, '\n') + 1
	return fmt.Sprintf("line %d:%d", bytes.Count(before, []byte("\n"))+1, utf8.RuneCount(before[line:])+1)
}

// members iterates over the raw keys and values of an object.
func members(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func([]byte, []byte) bool) {
		for rest := skipSpace(object[1:]); rest[0] != '}'; {
			key, after := cutValue(rest)
			value, after := cutValue(skipSpace(skipSpace(after)[1:])) // skip the colon
			if !yield(key, value) {
				return
			}
			rest = skipComma(after)
		}
	}
}

// elements iterates over the raw values of an array.
func elements(array []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		i := 0
		for rest := skipSpace(array[1:]); rest[0] != ']'; i++ {
			value, after := cutValue(rest)
			if !yield(i, value) {
				return
			}
			rest = skipComma(after)
		}
	}
}

// skipComma advances to the next value, or to the end of the enclosing object or array.
func skipComma(s []byte) []byte {
	s = skipSpace(s)
	if s[0] == ',' {
		s = skipSpace(s[1:])
	}
	return s
}

// skipSpace skips whitespace. It is called for every token, for which bytes.TrimLeft is too slow.
func skipSpace(s []byte) []byte {
	for len(s) > 0 && (s[0] == ' ' || s[0] == '\t' || s[0] == '\r' || s[0] == '\n') {
		s = s[1:]
	}
	return s
}

// cutValue splits s into its first JSON value and the rest.
func cutValue(s []byte) (value, rest []byte) {
	depth := 0
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '"':
			for i++; s[i] != '"'; i++ {
				if s[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			depth++
			continue
		case '}', ']':
			depth--
			if depth < 0 { // a number or literal ends at its container's bracket
				return s[:i], s[i:]
			}
		case ',', ':', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return s[:i], s[i:]
			}
			continue
		default:
			continue
		}
		if depth == 0 {
			return s[:i+1], s[i+1:]
		}
	}
	return s, nil
}

// decodeString decodes a JSON string, and returns false for any other value. It rejects an unpaired
// surrogate, which encoding/json would replace with another character.
func decodeString(raw []byte) (string, bool) {
	if raw[0] != '"' {
		return "", false
	}
	if !bytes.ContainsRune(raw, '\\') {
		return string(raw[1 : len(raw)-1]), true
	}
	var s wrapperspb.StringValue
	err := protojson.Unmarshal(raw, &s)
	return s.GetValue(), err == nil
}

// maxShownBytes is how many bytes of a value an error shows.
const maxShownBytes = 60

// describeValue formats a raw value for an error message, shortened and with invisible characters
// escaped.
func describeValue(raw []byte) string {
	switch s, ok := decodeString(raw); {
	case ok:
		return quoteClipped(s)
	case raw[0] == '{':
		return "an object"
	case raw[0] == '[':
		return "a list"
	}
	return clip(string(raw))
}

func quoteClipped(s string) string {
	short, cut := strings.CutSuffix(clip(s), "…")
	if !cut || len(s) <= maxShownBytes {
		return fmt.Sprintf("%+q", s)
	}
	return fmt.Sprintf("%+q…", short)
}

func clip(s string) string {
	if len(s) <= maxShownBytes {
		return s
	}
	return strings.ToValidUTF8(s[:maxShownBytes], "") + "…"
}
