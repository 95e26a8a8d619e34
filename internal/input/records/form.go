package records

import (
	"bytes"
	"encoding/json"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/input/syntaxhint"
)

// fileFormat is how the records of a text are written down.
type fileFormat int

const (
	formatUnknown fileFormat = iota
	formatEmpty              // there is no text
	formatJSON
	formatYAML
	formatTable
	formatTOML // recognized only to be rejected by name
)

// markdownFence stands around code that was copied out of Markdown.
var markdownFence = []byte("```")

var (
	// yamlStartPattern begins a YAML document: a directive, a separator, a list, or a key with a colon and a space.
	yamlStartPattern = regexp.MustCompile(`^(%|---|\? |-\s|-$|"[^"]*"\s*:(\s|$)|'[^']*'\s*:(\s|$)|[^,;\t|"]*:(\s|$))`)
	// yamlFlowPattern begins a flow mapping of YAML, or a list of them, with a key that has no quotes.
	yamlFlowPattern = regexp.MustCompile(`^(\[\s*)?\{\s*[A-Za-z_][\w.-]*\s*:\s`)
	// wrappedListPattern begins an object that holds all records under one key.
	wrappedListPattern = regexp.MustCompile(`^\s*\{\s*"(\w+)"\s*:\s*\[`)
)

var (
	jsonExtensions  = []string{".json", ".jsonl", ".ndjson"}
	yamlExtensions  = []string{".yaml", ".yml"}
	tableExtensions = []string{".csv", ".tsv", ".tab"}
)

// detectFormat looks at the beginning of a text; whole: it is all of it.
func (o Options) detectFormat(head []byte, complete bool) fileFormat {
	ext := strings.ToLower(filepath.Ext(o.Name))
	lines := significantLines(head)
	switch {
	case len(lines) == 0 && complete:
		return formatEmpty
	case len(lines) == 0:
		return formatYAML // long comments
	case bytes.HasPrefix(lines[0], markdownFence):
		return formatUnknown
	case slices.Contains(tableExtensions, ext):
		return formatTable
	case syntaxhint.LooksLikeTOML(head) && !o.hasHeader(head):
		return formatTOML
	case lines[0][0] == '{' || lines[0][0] == '[':
		if (startsWithComment(head) || yamlFlowPattern.Match(bytes.Join(lines, []byte("\n")))) && !slices.Contains(jsonExtensions, ext) {
			return formatYAML
		}
		// Flow mappings of YAML begin alike. What such a word as None means there is certain only in a YAML file.
		if slices.Contains(yamlExtensions, ext) && !startsAsJSON(head) {
			return formatYAML
		}
		return formatJSON
	case slices.Contains(yamlExtensions, ext), yamlStartPattern.Match(lines[0]):
		return formatYAML
	case slices.Contains(jsonExtensions, ext):
		return formatJSON
	case slices.ContainsFunc(lines, func(line []byte) bool { return bytes.ContainsAny(line, ",;\t|=") }):
		return formatTable
	case slices.ContainsFunc(lines[:min(len(lines), 2)], func(line []byte) bool { return o.countKnownKeys([]string{string(bytes.Trim(line, `"`))}) > 0 }):
		return formatTable // of one column, which has no separator
	}
	return formatUnknown
}

// hasHeader reports whether a text has a table's header, perhaps below a title.
func (o Options) hasHeader(head []byte) bool {
	_, err := o.findHeader(head)
	return err == nil
}

// significantLines returns the lines that are neither empty nor comments, without white space around them.
func significantLines(head []byte) (lines [][]byte) {
	for line := range bytes.FieldsFuncSeq(head, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff"))); len(line) > 0 && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

// startsWithComment reports whether a text begins with a comment, which JSON does not have.
func startsWithComment(head []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(bytes.TrimPrefix(head, []byte("\ufeff"))), []byte("#"))
}

// startsAsJSON reports whether the first value is JSON, as far as it is known.
func startsAsJSON(head []byte) bool {
	var v json.RawMessage
	err := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(head, []byte("\ufeff")))).Decode(&v)
	_, invalid := errors.AsType[*json.SyntaxError](err)
	return !invalid
}

// countOpeningTokens counts the tokens before the first record of a JSON text.
func (o Options) countOpeningTokens(head []byte) int {
	head = bytes.TrimPrefix(head, []byte("\ufeff"))
	if m := wrappedListPattern.FindSubmatch(head); m != nil && o.List == string(m[1]) {
		return 3
	}
	if bytes.HasPrefix(bytes.TrimSpace(head), []byte("[")) {
		return 1
	}
	return 0
}
