package cmdline

import (
	"strings"
	"unicode/utf8"
)

// maxSummary is the length of a summary in bytes.
const maxSummary = 200

// Summary returns one short line that tells a task from others of its kind: its command line, or its
// payload. It returns "" for a payload that is not text, such as an encrypted one.
func Summary(kind string, payload []byte) string {
	text := FromPayload(kind, payload)
	if text == "" {
		text = Shorten(string(payload[:min(len(payload), 4*maxSummary+1)]), 4*maxSummary)
		if !utf8.ValidString(text) || strings.ContainsFunc(text, func(r rune) bool { return r < '\t' || r > '\r' && r < ' ' }) {
			return ""
		}
		text = strings.Join(strings.Fields(text), " ")
	}
	return Shorten(text, maxSummary)
}

// Shorten returns text in at most so many bytes. If it is longer, it ends with an ellipsis after a whole
// character.
func Shorten(text string, most int) string {
	if len(text) <= most {
		return text
	}
	end := most - len("…")
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + "…"
}
