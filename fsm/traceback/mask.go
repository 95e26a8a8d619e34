package traceback

import "strings"

const digits = "0123456789"

// maskVariableParts replaces the parts of a line that vary from task to task with "#". These are
// quoted text, paths, URLs, and words that contain a digit or look like a file name, a host name or
// an email address.
func maskVariableParts(line string) string {
	var b strings.Builder
	for i := 0; i < len(line); {
		n, varies := scanToken(line[i:], i > 0 && isAlphanumeric(line[i-1]))
		if varies {
			b.WriteByte('#')
		} else {
			b.WriteString(line[i : i+n])
		}
		i += n
	}
	return strings.Join(strings.Fields(b.String()), " ")
}

// scanToken returns the length of the first token of s, and whether that token should be masked.
// inWord specifies that a letter or digit precedes s.
func scanToken(s string, inWord bool) (n int, varies bool) {
	switch c := s[0]; {
	case c == '"' || c == '`' || (c == '\'' && !inWord):
		if end := strings.IndexByte(s[1:], c); end >= 0 {
			return end + 2, true
		}
	case c == '/':
		path := s[:prefixLen(s, func(c byte) bool { return c > ' ' })]
		return len(strings.TrimRight(path, ":,;.)")), true
	case isNameByte(c):
		word := s[:prefixLen(s, isNameByte)]
		word = strings.TrimRight(word, ".")
		if word != "" {
			return len(word), variesBetweenTasks(word)
		}
		return prefixLen(s, isNameByte), false
	}
	return 1, false
}

func variesBetweenTasks(word string) bool {
	for i := range len(word) - 1 {
		if word[i] == '.' && 'a' <= word[i+1] && word[i+1] <= 'z' {
			return true
		}
	}
	return strings.ContainsAny(word, digits+`@\`) || strings.Count(word, "/") > 1
}

// prefixLen returns the number of leading bytes of s for which accept is true.
func prefixLen(s string, accept func(byte) bool) int {
	n := 0
	for n < len(s) && accept(s[n]) {
		n++
	}
	return n
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isAlphanumeric(c byte) bool {
	return isDigit(c) || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
}

func isNameByte(c byte) bool { return isAlphanumeric(c) || strings.IndexByte(`_./\@-+`, c) >= 0 }
