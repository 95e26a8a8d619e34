package cmdline

import (
	"strings"
	"unicode/utf8"
)

// maxSummaryBytes is the length of a summary in bytes.
const maxSummaryBytes = 200

// Summary returns one short line that tells a task from others of its kind: its command line, or its
// payload. It returns "" for a payload that is not text, such as an encrypted one.
func Summary(kind string, payload []byte) string {
	text := FromPayload(kind, payload)
	if text == "" {
		text = Shorten(string(payload[:min(len(payload), 4*maxSummaryBytes+1)]), 4*maxSummaryBytes)
		if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return r < '\t' || r > '\r' && r < ' ' }) {
			return ""
		}
		text = strings.Join(strings.Fields(text), " ")
	}
	return Shorten(text, maxSummaryBytes)
}

// Shorten returns text in at most so many bytes. If it is longer, it ends with an ellipsis after a whole
// character.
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
