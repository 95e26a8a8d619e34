package show

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// isControl reports whether a character controls a terminal instead of being displayed. That
// includes the C0 and C1 control characters, and those that change the writing direction.
func isControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}

// Clean returns s as one line that is safe to print. Newlines and tabs become spaces, and other
// control characters are escaped.
func Clean(s string) string {
	if strings.IndexFunc(s, isControl) < 0 && utf8.ValidString(s) {
		return s
	}
	var b strings.Builder
	for _, r := range strings.ToValidUTF8(s, "\ufffd") {
		switch {
		case r == '\n' || r == '\t':
			b.WriteByte(' ')
		case isControl(r) && r > unicode.MaxLatin1:
			fmt.Fprintf(&b, "\\u%04x", r)
		case isControl(r):
			fmt.Fprintf(&b, "\\x%02x", r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// maxStyleBytes is the maximum length of the parameters of a colour sequence.
const maxStyleBytes = 64

// controlFilter removes control characters and escape sequences from a stream, except for colours,
// tabs and line breaks. A sequence may be split anywhere between two chunks of the stream.
type controlFilter struct {
	state       filterState
	csiParams   []byte // the parameters of the current CSI sequence
	styled      bool   // the last colour sequence was not a reset
	afterCR     bool   // the last character was a carriage return, which was printed as a newline
	partialRune []byte // an incomplete UTF-8 sequence from the previous chunk
}

// filterState is the kind of sequence that the next character belongs to.
type filterState uint8

const (
	inText         filterState = iota
	inEscape                   // after ESC
	inCSI                      // after ESC [, which takes parameters and then one letter
	inString                   // in a string such as a title or clipboard content, up to its terminator
	inStringEscape             // after ESC within a string
)

// appendFiltered appends the parts of p that are safe to display to out.
func (f *controlFilter) appendFiltered(out, p []byte) []byte {
	if len(f.partialRune) > 0 {
		p = append(f.partialRune, p...)
		f.partialRune = nil
	}
	for len(p) > 0 {
		r, n := utf8.DecodeRune(p)
		if r == utf8.RuneError && n == 1 && !utf8.FullRune(p) {
			f.partialRune = append([]byte(nil), p...)
			break
		}
		out, p = f.handleRune(out, r), p[n:]
	}
	return out
}

func (f *controlFilter) handleRune(out []byte, r rune) []byte {
	switch f.state {
	case inEscape:
		return f.handleEscape(out, r)
	case inCSI:
		return f.handleCSI(out, r)
	case inStringEscape:
		if r == '\\' {
			f.state = inText
			return out
		}
		return f.handleEscape(out, r)
	case inString:
		switch r {
		case '\a', 0x9c, 0x18, 0x1a: // BEL and ST terminate the string, and CAN and SUB abort it
			f.state = inText
		case 0x1b:
			f.state = inStringEscape
		case '\n': // an unterminated string must not hide the rest of the output
			f.state = inText
			return f.handleText(out, r)
		}
		return out
	}
	return f.handleText(out, r)
}

func (f *controlFilter) handleText(out []byte, r rune) []byte {
	afterCR := f.afterCR
	f.afterCR = false
	switch r {
	case '\r': // a lone carriage return would let a line overwrite itself
		f.afterCR = true
		if afterCR {
			return out
		}
		return append(out, '\n')
	case '\n':
		if afterCR {
			return out
		}
		return append(out, '\n')
	case '\t':
		return append(out, '\t')
	case 0x1b:
		f.state = inEscape
	case 0x9b:
		f.state, f.csiParams = inCSI, f.csiParams[:0]
	case 0x90, 0x98, 0x9d, 0x9e, 0x9f:
		f.state = inString
	default:
		if !isControl(r) {
			return utf8.AppendRune(out, r)
		}
	}
	return out
}

// handleEscape handles the character after an ESC.
func (f *controlFilter) handleEscape(out []byte, r rune) []byte {
	switch {
	case r == '[':
		f.state, f.csiParams = inCSI, f.csiParams[:0]
	case strings.ContainsRune("]PX^_", r):
		f.state = inString
	case r >= ' ' && r <= '/': // an intermediate byte, so the sequence continues
		f.state = inEscape
	case r < ' ' || r >= 0x7f:
		f.state = inText
		return f.handleText(out, r)
	default:
		f.state = inText
	}
	return out
}

// handleCSI handles a character after ESC [. Of these sequences, only colours pass the filter.
func (f *controlFilter) handleCSI(out []byte, r rune) []byte {
	switch {
	case r >= ' ' && r <= '?':
		if len(f.csiParams) <= maxStyleBytes {
			f.csiParams = append(f.csiParams, byte(r))
		}
		return out
	case r < ' ' || r >= 0x7f: // the sequence is aborted
		f.state = inText
		return f.handleText(out, r)
	}
	f.state = inText
	parameters := string(f.csiParams)
	if r != 'm' || len(parameters) > maxStyleBytes || strings.Trim(parameters, "0123456789;:") != "" {
		return out
	}
	f.styled = strings.Trim(parameters, "0") != ""
	return append(append(append(out, "\x1b["...), parameters...), 'm')
}
