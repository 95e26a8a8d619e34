package syntaxhint

import (
	"regexp"
	"strconv"
	"strings"
)

// CurlyQuotes is the message for quotes that a word processor or a web page has replaced.
const CurlyQuotes = `curly quotes do not quote text: replace them with straight quotes (")`

var (
	curlyQuotedPattern = regexp.MustCompile(`^([“„«][^“”„«»]*[”“»]|[‘‚][^‘’]*[’‘])$`)
	// tomlPattern matches a text that begins with key = value, after any comments and [sections].
	tomlPattern = regexp.MustCompile(`^\x{feff}?(\s*(#.*|\[\[?[\w.-]+\]\]?[ \t\r]*(#.*)?)\n)*\s*[\w.-]+( += *\S|=["'\[\w/])`)
	// errorLinePattern matches the line number at the start of an error of package yaml.
	errorLinePattern = regexp.MustCompile(`^line (\d+): `)
	// offByOnePattern matches the errors for which yaml v3.0.6 reports the preceding line.
	offByOnePattern = regexp.MustCompile(`^did not find expected (node content|'-' indicator|key|',' or|<)`)
)

// IsCurlyQuoted reports whether one pair of typographic quotes encloses all of s.
func IsCurlyQuoted(s string) bool { return curlyQuotedPattern.MatchString(s) }

// LooksLikeTOML reports whether a text begins like a TOML or INI file.
func LooksLikeTOML(text []byte) bool { return tomlPattern.Match(text) }

const (
	tabsHint = "a tab in the indentation: indent with spaces, not tabs"
	starHint = `text that begins with * or & must be quoted, as in cron: "*/5 * * * *"`
)

// hintsByLine recognizes mistakes in the source line of an error. The first match wins.
var hintsByLine = []struct {
	pattern *regexp.Regexp
	cause   string
}{
	{regexp.MustCompile(`^ *\t`), tabsHint},
	{regexp.MustCompile(`^ *\x{a0}|:\x{a0}`), "a non-breaking space: replace it with a plain space"},
	{regexp.MustCompile(`^[^"']*(^|[:,\[{-])\s*[“„‘«]|^[^"]*"[^"]*”[^"]*$`), CurlyQuotes},
	{regexp.MustCompile("^[^\"']*[:-] +[@`%]"), "text that begins with @, % or ` must be quoted, as in cron: \"@daily\""},
}

// hintsByMessage maps the parser's messages to their likely causes.
var hintsByMessage = map[string]string{
	"did not find expected alphabetic or numeric character":        starHint,
	"found a tab character that violates indentation":              tabsHint,
	"found a tab character where an indentation space is expected": tabsHint,
	"found character that cannot start any token":                  "unexpected character: indent with spaces, not tabs, and quote text that begins with @ or `",
	"mapping values are not allowed in this context":               "unexpected colon: check the indentation, quote text that contains a colon, and put a plain space after each key's colon",
	"found unexpected end of stream":                               "a quote is never closed",
	"found unknown escape character":                               backslashHint,
	"did not find expected hexdecimal number":                      backslashHint,
}

const backslashHint = "a backslash within double quotes begins an escape: use single quotes, or double the backslash"

// ExplainYAMLError returns the line, counting from 1, and the cause of an error of the YAML parser.
// text is the file, or its start. If the cause is unknown, it returns the parser's message.
func ExplainYAMLError(err error, text []byte) (line int, cause string) {
	line, cause = 1, strings.TrimPrefix(err.Error(), "yaml: ")
	if m := errorLinePattern.FindStringSubmatch(cause); m != nil {
		line, _ = strconv.Atoi(m[1])
		cause = cause[len(m[0]):]
		if offByOnePattern.MatchString(cause) {
			line++
		}
	}
	lines := strings.Split(string(text), "\n")
	// For a tab in the indentation, the parser reports the line of the preceding value. Search
	// onwards from there for the line with the tab.
	for n := line; hintsByMessage[cause] == tabsHint && n <= len(lines); n++ {
		if hintsByLine[0].pattern.MatchString(lines[n-1]) {
			return n, tabsHint
		}
	}
	for _, mistake := range hintsByLine {
		if line <= len(lines) && mistake.pattern.MatchString(lines[line-1]) {
			return line, mistake.cause
		}
	}
	if known, ok := hintsByMessage[cause]; ok {
		return line, known
	}
	return line, cause
}
