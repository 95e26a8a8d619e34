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

// form is how the records of a text are written down.
type form int

const (
	formUnknown form = iota
	formNone         // there is no text
	formJSON
	formYAML
	formTable
	formTOML // recognized only to be rejected by name
)

// fence stands around code that was copied out of Markdown.
var fence = []byte("```")

var (
	// mapping begins a YAML document: a directive, a separator, a list, or a key with a colon and a space.
	mapping = regexp.MustCompile(`^(%|---|\? |-\s|-$|"[^"]*"\s*:(\s|$)|'[^']*'\s*:(\s|$)|[^,;\t|"]*:(\s|$))`)
	// flow begins a flow mapping of YAML, or a list of them, with a key that has no quotes.
	flow = regexp.MustCompile(`^(\[\s*)?\{\s*[A-Za-z_][\w.-]*\s*:\s`)
	// listed begins an object that holds all records under one key.
	listed = regexp.MustCompile(`^\s*\{\s*"(\w+)"\s*:\s*\[`)
)

var (
	jsonEndings  = []string{".json", ".jsonl", ".ndjson"}
	yamlEndings  = []string{".yaml", ".yml"}
	tableEndings = []string{".csv", ".tsv", ".tab"}
)

// form looks at the beginning of a text; whole: it is all of it.
func (o Options) form(head []byte, whole bool) form {
	ending := strings.ToLower(filepath.Ext(o.Name))
	lines := significant(head)
	switch {
	case len(lines) == 0 && whole:
		return formNone
	case len(lines) == 0:
		return formYAML // long comments
	case bytes.HasPrefix(lines[0], fence):
		return formUnknown
	case slices.Contains(tableEndings, ending):
		return formTable
	case syntaxhint.LooksLikeTOML(head) && !o.hasHeader(head):
		return formTOML
	case lines[0][0] == '{' || lines[0][0] == '[':
		if (commented(head) || flow.Match(bytes.Join(lines, []byte("\n")))) && !slices.Contains(jsonEndings, ending) {
			return formYAML
		}
		// Flow mappings of YAML begin alike. What such a word as None means there is certain only in a YAML file.
		if slices.Contains(yamlEndings, ending) && !startsAsJSON(head) {
			return formYAML
		}
		return formJSON
	case slices.Contains(yamlEndings, ending), mapping.Match(lines[0]):
		return formYAML
	case slices.Contains(jsonEndings, ending):
		return formJSON
	case slices.ContainsFunc(lines, func(line []byte) bool { return bytes.ContainsAny(line, ",;\t|=") }):
		return formTable
	case slices.ContainsFunc(lines[:min(len(lines), 2)], func(line []byte) bool { return o.known([]string{string(bytes.Trim(line, `"`))}) > 0 }):
		return formTable // of one column, which has no separator
	}
	return formUnknown
}

// hasHeader reports whether a text has a table's header, perhaps below a title.
func (o Options) hasHeader(head []byte) bool {
	_, err := o.findHeader(head)
	return err == nil
}

// significant returns the lines that are neither empty nor comments, without white space around them.
func significant(head []byte) (lines [][]byte) {
	for line := range bytes.FieldsFuncSeq(head, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = bytes.TrimSpace(bytes.TrimPrefix(line, []byte("\ufeff"))); len(line) > 0 && line[0] != '#' {
			lines = append(lines, line)
		}
	}
	return lines
}

// commented reports whether a text begins with a comment, which JSON does not have.
func commented(head []byte) bool {
	return bytes.HasPrefix(bytes.TrimSpace(bytes.TrimPrefix(head, []byte("\ufeff"))), []byte("#"))
}

// startsAsJSON reports whether the first value is JSON, as far as it is known.
func startsAsJSON(head []byte) bool {
	var v json.RawMessage
	err := json.NewDecoder(bytes.NewReader(bytes.TrimPrefix(head, []byte("\ufeff")))).Decode(&v)
	_, bad := errors.AsType[*json.SyntaxError](err)
	return !bad
}

// opens counts the tokens before the first record of a JSON text.
func (o Options) opens(head []byte) int {
	head = bytes.TrimPrefix(head, []byte("\ufeff"))
	if m := listed.FindSubmatch(head); m != nil && o.List == string(m[1]) {
		return 3
	}
	if bytes.HasPrefix(bytes.TrimSpace(head), []byte("[")) {
		return 1
	}
	return 0
}
