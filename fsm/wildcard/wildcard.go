package wildcard

import (
	"cmp"
	"strings"
)

// IsPattern reports whether text contains a wildcard.
func IsPattern(text string) bool { return strings.Contains(text, "*") }

// Match reports whether pattern matches the whole of text. A * stands for any text, including none. No other
// character is special.
func Match(pattern, text string) bool {
	prefix, pattern, hasStar := strings.Cut(pattern, "*")
	if !hasStar {
		return text == prefix
	}
	text, ok := strings.CutPrefix(text, prefix)
	for ok {
		part, rest, more := strings.Cut(pattern, "*")
		if !more {
			return strings.HasSuffix(text, part)
		}
		pattern = rest
		_, text, ok = strings.Cut(text, part) // the earliest match leaves the most text for the other parts
	}
	return false
}

// Compare orders patterns with the most specific one first: by the number of literal bytes, then by the length of the
// text before the first wildcard, and then alphabetically.
func Compare(a, b string) int {
	literal := func(pattern string) int { return len(pattern) - strings.Count(pattern, "*") }
	return cmp.Or(literal(b)-literal(a), strings.IndexByte(b, '*')-strings.IndexByte(a, '*'), strings.Compare(a, b))
}
