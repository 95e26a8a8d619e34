package show

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// acts reports whether a character does something to a terminal instead of being shown:
// control characters of both sets, and those that change the writing direction.
func acts(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}

// Clean makes text one line that shows its control characters instead of sending them.
func Clean(s string) string {
	if strings.IndexFunc(s, acts) < 0 && utf8.ValidString(s) {
		return s
	}
	var b strings.Builder
	for _, r := range strings.ToValidUTF8(s, "\ufffd") {
		switch {
		case r == '\n' || r == '\t':
			b.WriteByte(' ')
		case acts(r) && r > unicode.MaxLatin1:
			fmt.Fprintf(&b, "\\u%04x", r)
		case acts(r):
			fmt.Fprintf(&b, "\\x%02x", r)
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

// maxStyle is how long a sequence for colours may be.
const maxStyle = 64

// controlFilter takes out of a stream what would act on a terminal. Colours, tabs and line
// ends stay. Sequences may be cut anywhere between two pieces of the stream.
type controlFilter struct {
	in      sequence
	style   []byte // of a CSI sequence, what may be a colour's
	styled  bool   // the last colour was not a reset
	newline bool   // the last character was a carriage return, which was shown as a line end
	rest    []byte // the beginning of a character
}

// sequence is what the next character belongs to.
type sequence uint8

const (
	inText   sequence = iota
	inEscape          // behind ESC
	inCSI             // behind ESC [: parameters, then one letter
	inString          // a title, the clipboard, …: up to its terminator
	inEnd             // behind ESC in a string
)

// append appends what of p is shown to out.
func (f *controlFilter) append(out, p []byte) []byte {
	if len(f.rest) > 0 {
		p = append(f.rest, p...)
		f.rest = nil
	}
	for len(p) > 0 {
		r, n := utf8.DecodeRune(p)
		if r == utf8.RuneError && n == 1 && !utf8.FullRune(p) {
			f.rest = append([]byte(nil), p...)
			break
		}
		out, p = f.next(out, r), p[n:]
	}
	return out
}

func (f *controlFilter) next(out []byte, r rune) []byte {
	switch f.in {
	case inEscape:
		return f.escape(out, r)
	case inCSI:
		return f.csi(out, r)
	case inEnd:
		if r == '\\' {
			f.in = inText
			return out
		}
		return f.escape(out, r)
	case inString:
		switch r {
		case '\a', 0x9c, 0x18, 0x1a: // BEL and ST end it, CAN and SUB break it off
			f.in = inText
		case 0x1b:
			f.in = inEnd
		case '\n': // it was none, or has no end: what follows must not vanish
			f.in = inText
			return f.text(out, r)
		}
		return out
	}
	return f.text(out, r)
}

func (f *controlFilter) text(out []byte, r rune) []byte {
	after := f.newline
	f.newline = false
	switch r {
	case '\r': // alone it would let a line write over itself
		f.newline = true
		if after {
			return out
		}
		return append(out, '\n')
	case '\n':
		if after {
			return out
		}
		return append(out, '\n')
	case '\t':
		return append(out, '\t')
	case 0x1b:
		f.in = inEscape
	case 0x9b:
		f.in, f.style = inCSI, f.style[:0]
	case 0x90, 0x98, 0x9d, 0x9e, 0x9f:
		f.in = inString
	default:
		if !acts(r) {
			return utf8.AppendRune(out, r)
		}
	}
	return out
}

// escape follows an ESC.
func (f *controlFilter) escape(out []byte, r rune) []byte {
	switch {
	case r == '[':
		f.in, f.style = inCSI, f.style[:0]
	case strings.ContainsRune("]PX^_", r):
		f.in = inString
	case r >= ' ' && r <= '/': // goes on
		f.in = inEscape
	case r < ' ' || r >= 0x7f:
		f.in = inText
		return f.text(out, r)
	default:
		f.in = inText
	}
	return out
}

// csi follows ESC [. Of these sequences only colours pass.
func (f *controlFilter) csi(out []byte, r rune) []byte {
	switch {
	case r >= ' ' && r <= '?':
		if len(f.style) <= maxStyle {
			f.style = append(f.style, byte(r))
		}
		return out
	case r < ' ' || r >= 0x7f: // broken off
		f.in = inText
		return f.text(out, r)
	}
	f.in = inText
	parameters := string(f.style)
	if r != 'm' || len(parameters) > maxStyle || strings.Trim(parameters, "0123456789;:") != "" {
		return out
	}
	f.styled = strings.Trim(parameters, "0") != ""
	return append(append(append(out, "\x1b["...), parameters...), 'm')
}
