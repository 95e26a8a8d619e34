package textsearch

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Needle is a text to search for. It is not safe for concurrent use, because it reuses its buffers.
type Needle struct {
	lowercaseText   []byte
	isASCII         bool
	folded, decoded []byte
}

// New returns the needle for a text.
func New(text string) *Needle {
	folded := foldCase([]byte(text))
	isASCII := !bytes.ContainsFunc(folded, func(r rune) bool { return r >= utf8.RuneSelf })
	return &Needle{lowercaseText: folded, isASCII: isASCII}
}

// foldCase converts text to lower case. Spellings that share their capitals, such as σ and ς, or ß
// and ss, become equal.
func foldCase(text []byte) []byte {
	lower := bytes.Map(func(r rune) rune { return unicode.ToLower(unicode.ToUpper(r)) }, text)
	return bytes.ReplaceAll(lower, []byte("ß"), []byte("ss"))
}

// lettersFoldedToASCII lists all other letters that foldCase turns into ASCII. The last is the
// Kelvin sign.
var lettersFoldedToASCII = bytes.Fields([]byte("ß ẞ ſ İ ı \u212a"))

// Clone returns a copy with its own buffers, for use by another goroutine.
func (n *Needle) Clone() *Needle { return &Needle{lowercaseText: n.lowercaseText, isASCII: n.isASCII} }

// In reports whether data contains the text. The data need not be text itself.
func (n *Needle) In(data []byte) bool {
	if len(data) == 0 {
		return false
	}
	if bytes.IndexByte(data, '\\') < 0 {
		return n.inLiteral(data)
	}
	n.decoded = unescape(n.decoded[:0], data)
	if n.inLiteral(n.decoded) {
		return true
	}
	// In JSON, the letters of an escape sequence are not text, unless the user searches for the sequence.
	return n.inLiteral(data) && (bytes.IndexByte(n.lowercaseText, '\\') >= 0 || !json.Valid(data))
}

// HasSpace reports whether the text contains a space.
func (n *Needle) HasSpace() bool { return bytes.IndexByte(n.lowercaseText, ' ') >= 0 }

// InString is In for a string.
func (n *Needle) InString(s string) bool { return s != "" && n.In([]byte(s)) }

// inLiteral reports whether data contains the text, ignoring case but without decoding escape
// sequences.
func (n *Needle) inLiteral(data []byte) bool {
	if !n.isASCII {
		return bytes.Contains(foldCase(data), n.lowercaseText)
	}
	n.folded = append(append(n.folded[:0], data...), 0, 0, 0, 0, 0, 0, 0)
	var seenBits uint64
	for rest := n.folded; len(rest) >= 8; rest = rest[8:] {
		word := binary.LittleEndian.Uint64(rest)
		seenBits |= word
		binary.LittleEndian.PutUint64(rest, lowerASCII(word))
	}
	if bytes.Contains(n.folded[:len(data)], n.lowercaseText) {
		return true
	}
	isInData := func(letter []byte) bool { return bytes.Contains(data, letter) }
	needsFullFolding := seenBits&highBits != 0 && slices.ContainsFunc(lettersFoldedToASCII, isInData)
	return needsFullFolding && bytes.Contains(foldCase(data), n.lowercaseText)
}

// Masks for the eight bytes of a word.
const eachByte, highBits = 0x0101010101010101, 0x8080808080808080

// lowerASCII converts the ASCII letters among eight bytes to lower case.
func lowerASCII(word uint64) uint64 {
	lowBits := word &^ highBits
	fromA := lowBits + (0x80-'A')*eachByte // a byte's high bit is set if the byte is at least 'A'
	afterZ := lowBits + (0x7f-'Z')*eachByte
	isUpper := fromA &^ afterZ &^ word & highBits
	return word | isUpper>>2 // 0x80>>2 is the difference between the cases
}

// unescape appends data to out, with JSON's escape sequences decoded. It leaves all other bytes
// unchanged.
func unescape(out, data []byte) []byte {
	for {
		before, after, found := bytes.Cut(data, []byte{'\\'})
		out = append(out, before...)
		if !found || len(after) == 0 {
			return out
		}
		r, rest := decodeEscape(after)
		if utf16.IsSurrogate(r) && len(rest) > 1 && rest[0] == '\\' {
			low, further := decodeEscape(rest[1:])
			if pair := utf16.DecodeRune(r, low); pair != unicode.ReplacementChar {
				r, rest = pair, further
			}
		}
		out, data = utf8.AppendRune(out, r), rest
	}
}

// decodeEscape decodes the escape sequence that follows a backslash. If there is no valid sequence,
// it returns the backslash itself.
func decodeEscape(after []byte) (r rune, rest []byte) {
	if i := strings.IndexByte(`"\/bfnrt`, after[0]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), after[1:]
	}
	if after[0] == 'u' && len(after) >= 5 {
		if code, err := strconv.ParseUint(string(after[1:5]), 16, 16); err == nil {
			return rune(code), after[5:]
		}
	}
	return '\\', after
}
