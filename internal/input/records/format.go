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

// fileFormat is the syntax of a file of records.
type fileFormat int

const (
	formatUnknown fileFormat = iota
	formatEmpty              // the file has no content
	formatJSON
	formatYAML
	formatTable
	formatTOML // recognized only so that the error can name it
)

// markdownFence surrounds code that was copied from Markdown.
var markdownFence = []byte("```")

var (
	// yamlStartPattern matches the first line of a YAML document: a directive, a separator, a list
	// item, or a key with a colon and a space.
	yamlStartPattern = regexp.MustCompile(`^(%|---|\? |-\s|-$|"[^"]*"\s*:(\s|$)|'[^']*'\s*:(\s|$)|[^,;\t|"]*:(\s|$))`)
	// yamlFlowPattern matches the start of a YAML flow mapping, or of a list of them, whose first
	// key is unquoted.
	yamlFlowPattern = regexp.MustCompile(`^(\[\s*)?\{\s*[A-Za-z_][\w.-]*\s*:\s`)
	// wrappedListPattern matches the start of a JSON object that holds all records under one key.
	wrappedListPattern = regexp.MustCompile(`^\s*\{\s*"(\w+)"\s*:\s*\[`)
)

var (
	jsonExtensions  = []string{".json", ".jsonl", ".ndjson"}
	yamlExtensions  = []string{".yaml", ".yml"}
	tableExtensions = []string{".csv", ".tsv", ".tab"}
)

// detectFormat detects the format from head, the start of a file. complete means that head is the
// whole file.
func (o Options) detectFormat(head []byte, complete bool) fileFormat {
	ext := strings.ToLower(filepath.Ext(o.Name))
	lines := significantLines(head)
	switch {
	case len(lines) == 0 && complete:
		return formatEmpty
	case len(lines) == 0:
		return formatYAML // head contains only comments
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
		// The text starts like JSON but is not valid JSON, so it may be a YAML flow mapping. Read
		// it as YAML only if the file's extension says so. In any other file, it is unclear what an
		// unquoted word such as None means.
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
		return formatTable // a table with one column has no separator
	}
	return formatUnknown
}

// hasHeader reports whether a text has a table's header, perhaps below a title.
func (o Options) hasHeader(head []byte) bool {
	_, err := o.findHeader(head)
	return err == nil
}

// significantLines returns the lines that are neither empty nor comments, with surrounding
// whitespace trimmed.
func significantLines(head []byte) (lines [][]byte) {
	for line := range bytes.FieldsFuncSeq(head, func(r rune) bool { return r == '\n' || r == '\r' }) {
		line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff")))
		if len(line) > 0 && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

// startsWithComment reports whether a text starts with a comment, which JSON does not allow.
func startsWithComment(head []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(bytes.TrimPrefix(head, []byte("\ufeff"))), []byte("#"))
}

// startsAsJSON reports whether the first value is valid JSON, as far as head contains it.
func startsAsJSON(head []byte) bool {
	var v json.RawMessage
	err := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(head, []byte("\ufeff")))).Decode(&v)
	_, invalid := errors.AsType[*json.SyntaxError](err)
	return !invalid
}

// countOpeningTokens returns the number of JSON tokens before the first record.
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
