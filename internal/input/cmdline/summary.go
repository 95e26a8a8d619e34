package cmdline

import (
	"strings"
	"unicode/utf8"
)

// maxSummaryBytes limits the length of a summary.
const maxSummaryBytes = 200

// Summary returns one short line that distinguishes a task from others of its kind: its command
// line, or else its payload. It returns "" for a payload that is not text, such as an encrypted
// one.
func Summary(kind string, payload []byte) string {
	text := FromPayload(kind, payload)
	if text == "" {
		text = Shorten(string(payload[:min(len(payload), 4*maxSummaryBytes+1)]), 4*maxSummaryBytes)
		if !isText(text) {
			return ""
		}
		text = collapseSpace(text, maxSummaryBytes)
	}
	return Shorten(text, maxSummaryBytes)
}

// isText reports whether s is UTF-8 without control characters other than white space.
func isText(s string) bool {
	for i := range len(s) {
		if b := s[i]; b < ' ' && (b < '\t' || b > '\r') {
			return false
		}
	}
	return utf8.ValidString(s)
}

// collapseSpace joins the words of text with single spaces. It stops after the word that exceeds
// maxBytes.
func collapseSpace(text string, maxBytes int) string {
	var line strings.Builder
	line.Grow(len(text))
	for word := range strings.FieldsSeq(text) {
		if line.Len() > 0 {
			line.WriteByte(' ')
		}
		line.WriteString(word)
		if line.Len() > maxBytes {
			break
		}
	}
	return line.String()
}

// Shorten truncates text to at most maxBytes. Truncated text is cut at a character boundary, and
// ends with an ellipsis.
func Shorten(text string, maxBytes int) string {
	if len(text) <= maxBytes {
		return text
	}
	end := maxBytes - len("…")
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + "…"
}
