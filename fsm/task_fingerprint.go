package fsm

import "strings"

// maxFingerprintBytes is the length of the prefix of an error that Fingerprint uses.
const maxFingerprintBytes = 256

// Fingerprint normalizes an error's text, by which dead tasks are grouped below feature level 4.
// Numbers, hexadecimal words of at least eight digits and quoted strings become "#", and each run
// of white space becomes one space. It reads only the first maxFingerprintBytes bytes, in one pass.
func Fingerprint(text string) string {
	text = Clip(text, maxFingerprintBytes)
	var b strings.Builder
	b.Grow(len(text))
	for i := 0; i < len(text); {
		n, replacement := scanErrorToken(text[i:], i > 0 && isWordByte(text[i-1]))
		switch {
		case replacement == 0:
			b.WriteString(text[i : i+n])
		case replacement != ' ' || b.Len() > 0:
			b.WriteByte(replacement)
		}
		i += n
	}
	return strings.TrimRight(b.String(), " ")
}

// scanErrorToken returns the length of the first token of text, and the character that replaces the
// token, or 0 to keep it. inWord specifies that text starts in the middle of a word.
func scanErrorToken(text string, inWord bool) (n int, replacement byte) {
	switch c := text[0]; {
	case c <= ' ':
		return prefixLen(text, func(c byte) bool { return c <= ' ' }), ' '
	case c == '"' || c == '`' || (c == '\'' && !inWord):
		if end := strings.IndexByte(text[1:], c); end >= 0 {
			return end + 2, '#'
		}
		return 1, 0
	case !inWord && isWordByte(c):
		n = prefixLen(text, isHexWordByte)
		if n >= 8 && (n == len(text) || !isWordByte(text[n])) && strings.ContainsAny(text[:n], "0123456789") {
			return n, '#'
		}
	}
	if isDigit(text[0]) {
		if strings.HasPrefix(text, "0x") {
			return 2 + prefixLen(text[2:], isWordByte), '#'
		}
		return prefixLen(text, isDigit), '#'
	}
	return 1, 0
}

// prefixLen returns the number of leading bytes of text that satisfy match.
func prefixLen(text string, match func(byte) bool) int {
	n := 0
	for n < len(text) && match(text[n]) {
		n++
	}
	return n
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isWordByte(c byte) bool {
	return isDigit(c) || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || c == '_' || c >= 0x80
}

// isHexWordByte reports whether c is a hexadecimal digit, or the dash of a UUID.
func isHexWordByte(c byte) bool {
	return isDigit(c) || ('a' <= c && c <= 'f') || ('A' <= c && c <= 'F') || c == '-'
}
