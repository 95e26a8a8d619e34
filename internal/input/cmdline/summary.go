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
		if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return r < '\t' || (r > '\r' && r < ' ') }) {
			return ""
		}
		text = strings.Join(strings.Fields(text), " ")
	}
	return Shorten(text, maxSummaryBytes)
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
