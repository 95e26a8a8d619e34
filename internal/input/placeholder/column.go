package placeholder

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/input/records"
)

// columnNamePattern matches text in braces that could be a column's name, such as {dose (mg)}. It
// mostly excludes code, lists and repetition counts.
var columnNamePattern = regexp.MustCompile(`\{[\pN%#(]*\pL[^{}$,;:=|"'\\\n]*\}`)

// columnAt returns the placeholder at the start of text, if it names one of the columns. A column's
// name can contain any characters.
func columnAt(text string, columns []string) (fragment, bool) {
	inner, _, closed := strings.Cut(text[1:], "}")
	for _, modifier := range []string{"", "//", "/.", "/", "."} {
		if name, cut := strings.CutSuffix(inner, modifier); closed && cut && name != "" && name == strings.TrimSpace(name) && columnIndex(columns, name) >= 0 {
			return fragment{text: "{" + inner + "}", isPlaceholder: true, column: name, modifier: modifier}, true
		}
	}
	return fragment{}, false
}

// possibleColumnNames returns the texts in braces that look like column names, in a fragment of
// literal text.
func (f *fragment) possibleColumnNames() (names []string) {
	for _, match := range columnNamePattern.FindAllStringIndex(f.text, -1) {
		name := f.text[match[0]+1 : match[1]-1]
		if !f.isPlaceholder && f.column == "" && !isShellExpansion(f.text, match[0]) && !strings.Contains(name, "..") {
			names = append(names, name)
		}
	}
	return names
}

// checkColumn checks whether the placeholder is ambiguous among the column names. If its name
// matches several columns, the result is a warning if exactly one of them has the same spelling,
// and otherwise an error. It also warns if a column is named like a built-in placeholder.
func (f *fragment) checkColumn(names []string) (warning string, err error) {
	if index := slices.Index(names, strings.Trim(f.text, "{}")); f.column == "" && index >= 0 && names[index] != "" && index+1 != f.index {
		return fmt.Sprintf("%s has its usual meaning: write {%d} for the column of that name", f.text, index+1), nil
	}
	matches := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !records.SameName(name, f.column) })
	if f.column == "" || len(matches) < 2 {
		return "", nil
	}
	if index := slices.Index(matches, f.column); index < 0 || slices.Contains(matches[index+1:], f.column) {
		return "", fmt.Errorf("%s fits the columns %q: rename one, or use its exact name or its number, as in {1}", f.text, matches)
	}
	return fmt.Sprintf("%s fits the columns %q, and is the one with exactly that spelling", f.text, matches), nil
}

// columnIndex returns the index of name in names, or -1. An exact match takes precedence.
func columnIndex(names []string, name string) int {
	if i := slices.Index(names, name); i >= 0 {
		return i
	}
	return slices.IndexFunc(names, func(have string) bool { return records.SameName(have, name) })
}
