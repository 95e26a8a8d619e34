package faktory

import (
	"regexp"
	"strings"
)

// compileGlob translates a Redis glob to a regular expression. In a glob, * matches any text, ? any
// character, and […] one character of a set, and \ escapes the next character. The empty glob
// matches everything.
func compileGlob(glob string) *regexp.Regexp {
	if glob == "" {
		return regexp.MustCompile("")
	}
	var b strings.Builder
	b.WriteString(`(?s)\A`)
	for rest := glob; rest != ""; {
		char := rest[:1]
		rest = rest[1:]
		switch set, after, closed := strings.Cut(rest, "]"); {
		case char == "*":
			b.WriteString(".*")
		case char == "?":
			b.WriteString(".")
		case char == `\` && rest != "":
			b.WriteString(regexp.QuoteMeta(rest[:1]))
			rest = rest[1:]
		case char == "[" && closed && strings.Trim(set, "^") != "":
			b.WriteString("[" + strings.NewReplacer(`\`, `\\`, "[", `\[`).Replace(set) + "]")
			rest = after
		default:
			b.WriteString(regexp.QuoteMeta(char))
		}
	}
	b.WriteString(`\z`)
	re, err := regexp.Compile(b.String())
	// The glob has an invalid character range, such as [z-a], so treat the whole glob as literal
	// text.
	if err != nil {
		return regexp.MustCompile(`\A` + regexp.QuoteMeta(glob) + `\z`)
	}
	return re
}
