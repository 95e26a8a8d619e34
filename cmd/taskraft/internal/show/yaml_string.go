package show

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"
)

// appendYAMLString appends s in a style in which every YAML parser, even for YAML 1.1, reads the same
// string. indent is the column of any further lines. It writes the common forms itself, and leaves
// escapes, line breaks and doubtful cases to the library.
func appendYAMLString(b, s []byte, indent int) ([]byte, error) {
	isPrintable, hasIndicator := scanText(s)
	switch {
	case !isPrintable:
	case isAmbiguous(s):
		return append(append(append(b, '"'), s...), '"'), nil
	case strings.IndexByte(" -+.?:", s[0]) >= 0 || s[len(s)-1] == ' ':
	case hasIndicator || strings.IndexByte("#,[]{}&*!|>'\"%@`", s[0]) >= 0:
		return append(append(append(b, '\''), bytes.ReplaceAll(s, []byte("'"), []byte("''"))...), '\''), nil
	default:
		return append(b, s...), nil
	}
	return appendEncodedString(b, string(s), indent)
}

// scanText reports whether YAML can hold s on one line without escapes. If so, it also reports whether
// s has a colon or a hash that would end a string without quotes.
func scanText(s []byte) (isPrintable, hasIndicator bool) {
	const maxUnescapedRune = 0xffff // the library escapes all higher characters
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c > ':' && c <= '~':
		case c == ':':
			hasIndicator = hasIndicator || i+1 == len(s) || s[i+1] == ' '
		case c == '#':
			hasIndicator = hasIndicator || (i > 0 && s[i-1] == ' ')
		case c < ' ' || c > '~':
			r, size := utf8.DecodeRune(s[i:])
			if !unicode.IsPrint(r) || r > maxUnescapedRune {
				return false, false
			}
			i += size - 1
		}
	}
	return true, hasIndicator
}

// appendEncodedString is like appendYAMLString, but always uses the library.
func appendEncodedString(b []byte, s string, indent int) ([]byte, error) {
	node := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: s} // without a style, the encoder adds quotes where YAML needs them
	special := strings.ContainsFunc(s, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) })
	if bare := strings.TrimSpace(s); special || (s != bare && s != bare+"\n") {
		node.Style = yaml.DoubleQuotedStyle
	}
	var text bytes.Buffer
	enc := yaml.NewEncoder(&text)
	enc.SetIndent(yamlIndent)
	if err := enc.Encode(node); err != nil {
		return nil, fmt.Errorf("encode a string: %w", err)
	}
	// The encoder has indented the further lines by one level.
	for i, line := range bytes.Split(bytes.TrimSuffix(text.Bytes(), []byte("\n")), []byte("\n")) {
		if i > 0 {
			b = append(b, '\n')
		}
		if i > 0 && len(line) > 0 {
			b = appendSpaces(b, indent-yamlIndent)
		}
		b = append(b, line...)
	}
	return b, nil
}

// nonStringWords lists, in lower case, the words that some YAML parsers do not read as strings.
var nonStringWords = []string{"", "~", "null", "true", "false", "yes", "no", "on", "off", "y", "n", "=", "<<", ".inf", "-.inf", "+.inf", ".nan"}

// isAmbiguous reports whether some YAML parser reads s as a number, a date, a time, a boolean or null.
func isAmbiguous(s []byte) bool {
	const maxWordBytes = len("false")
	number := s
	if len(number) > 0 && (number[0] == '-' || number[0] == '+') {
		number = number[1:]
	}
	number = bytes.TrimPrefix(number, []byte("."))
	// After a sign or a point, YAML 1.1 counts an underscore as a digit.
	if len(number) > 0 && ((number[0] >= '0' && number[0] <= '9') || (number[0] == '_' && len(number) < len(s))) {
		return len(bytes.TrimLeft(number, "0123456789abcdefABCDEFxXoO_.,:+-TtZz ")) == 0
	}
	return len(s) <= maxWordBytes && slices.Contains(nonStringWords, strings.ToLower(string(s)))
}
