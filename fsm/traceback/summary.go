package traceback

import (
	"slices"
	"strings"
)

// Summary returns the message of an error as one line of at most 256 bytes, for lists. The first line alone
// is often useless: validation errors and the causes of "fetch failed" are on the next lines.
func Summary(text string) string {
	text, _, _ = strings.Cut(unwrapExceptionGroup(strings.TrimSpace(text)), "\n\n")
	parts := Parse(text)
	if strings.HasPrefix(text, pythonHeader) {
		if i := slices.IndexFunc(parts[1:], func(p Part) bool { return !isFrame(p) }); i >= 0 {
			parts = parts[1+i:]
		}
	}
	var words []string
	for i, p := range parts {
		if i > 0 && (isFrame(p) || strings.HasPrefix(p.Text, "goroutine ")) {
			break
		}
		words = append(words, strings.Fields(p.Text)...)
	}
	line := strings.Join(words, " ")
	if len(line) > maxTitleBytes {
		return truncateTitle(line[:maxTitleBytes-len("…")]) + "…"
	}
	return line
}
