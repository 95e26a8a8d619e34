package placeholder

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/argsource"
	"github.com/taskraft/taskraft/internal/input/suggest"
)

// Command is a program with its arguments, environment variables and directory.
type Command struct {
	Argv []string
	Env  map[string]string
	Dir  string
}

// Template is a command with placeholders.
type Template struct {
	original Command
	options  Options

	argv          []word
	env           map[string]word
	dir           word
	scriptIndex   int    // index in argv of a shell's script; 0 if there is none
	shell         string // the name of the shell that runs the script
	implicitShell bool   // the user gave only the script, so the template picks the shell
	// copyParams means that the script may hide or change its positional parameters, for example
	// with a function or shift. The script therefore starts by copying the input's values from
	// those parameters to variables.
	copyParams bool

	outputFiles  []word                 // the files that the script overwrites with its output
	outputClaims map[uint64]outputClaim // by the hash of the file's path
}

// word is one argument, split into fragments.
type word []fragment

// fragment is either literal text or a placeholder.
type fragment struct {
	text          string // as written
	isPlaceholder bool
	column        string // the column's name, if the placeholder has one
	// index selects a value, counting from 1, or from the end if it is negative. If it is 0 and
	// column is empty, the placeholder stands for all values.
	index    int
	modifier string // ".", "/", "//" or "/."; or "#" for the input's number
	quoting  quoting
}

// Options control how a command is interpreted.
type Options struct {
	// Shell means that the words, joined by spaces, are a script. It runs in sh, or in Bash if it
	// uses Bash syntax.
	Shell   bool
	Replace string // the placeholder for the whole input, in place of {}
	OwnDir  bool   // each task has its own working directory
	Serial  bool   // the tasks run one at a time, so they can share a scratch file
}

// Parse finds all candidates for placeholders in c. [Template.Bind] decides which of them are
// placeholders.
func Parse(c Command, o Options) *Template { return parse(c, o, nil) }

func parse(c Command, o Options, columns []string) *Template {
	t := &Template{original: c, options: o, implicitShell: o.Shell, env: make(map[string]word), dir: parseWord(c.Dir, o.Replace, columns, false)}
	if o.Shell {
		c.Argv = []string{"sh", "-c", strings.Join(c.Argv, " ")}
	}
	t.scriptIndex, t.shell = findInlineScript(c.Argv)
	t.copyParams = t.scriptIndex > 0 && touchesParametersPattern.MatchString(c.Argv[t.scriptIndex])
	for i, text := range c.Argv {
		t.argv = append(t.argv, parseWord(text, o.Replace, columns, i > 0 && i == t.scriptIndex))
	}
	if t.scriptIndex > 0 {
		t.argv[t.scriptIndex].unescape(t.shell)
	}
	for name, value := range c.Env {
		t.env[name] = parseWord(value, o.Replace, columns, false)
	}
	return t
}

var placeholderPattern = regexp.MustCompile(`^\{(?:(#)|(?:(-?[1-9]\d{0,5})|([\pL_](?:[\pL\pN_ .-]*[\pL\pN_])?))?(\.|//|/\.|/)?)\}`)

func parseWord(text, replace string, columns []string, script bool) (w word) {
	from := 0
	for i := 0; i < len(text); {
		p, found := placeholderAt(text[i:], replace, columns)
		if !found || (script && isShellExpansion(text, i)) { // ${name} is left to the shell
			i++
			continue
		}
		w = append(w, fragment{text: text[from:i]}, p)
		i += len(p.text)
		from = i
	}
	return append(w, fragment{text: text[from:]})
}

// isShellExpansion reports whether the brace at text[i] starts one of the shell's own ${…}
// expansions.
func isShellExpansion(text string, i int) bool {
	return i > 0 && text[i-1] == '$' && text[i] == '{' && !strings.HasPrefix(text[i:], "{}")
}

func placeholderAt(text, replace string, columns []string) (fragment, bool) {
	if replace != "" && strings.HasPrefix(text, replace) {
		return fragment{text: replace, isPlaceholder: true}, true
	}
	if text[0] != '{' {
		return fragment{}, false
	}
	found := placeholderPattern.FindStringSubmatch(text)
	named, isColumn := columnAt(text, columns)
	if found == nil {
		return named, isColumn
	}
	if replace != "" && found[0] == "{}" {
		return fragment{}, false
	}
	number, _ := strconv.Atoi(found[2]) // 0 if there is none
	// Prefer the column with exactly this name if the usual meaning refers to nothing. For example,
	// {2024} is not the 2024th value, and {No.} is not the column "No" without its extension.
	if isColumn && (number > len(columns) || (found[3] != "" && columnIndex(columns, found[3]) < 0)) {
		return named, true
	}
	return fragment{text: found[0], isPlaceholder: true, index: number, column: found[3], modifier: found[1] + found[4]}, true
}

// fragments returns pointers to all fragments of the template.
func (t *Template) fragments() (all []*fragment) {
	for _, w := range slices.Concat(t.argv, []word{t.dir}, slices.Collect(maps.Values(t.env))) {
		for i := range w {
			all = append(all, &w[i])
		}
	}
	return all
}

// Names returns the words in braces that may be names of columns.
func (t *Template) Names() (names []string) {
	for _, p := range t.fragments() {
		if p.column != "" {
			names = append(names, p.column)
		}
		for _, name := range p.possibleColumnNames() {
			names = append(names, strings.TrimRight(name, "/."))
		}
	}
	return names
}

// NeedsInput reports whether the command has an unmistakable placeholder, such as {} or {.}. Plain
// numbers and names in braces do not count, because they may be literal text, like {2} in a regular
// expression or {print} in an awk program.
func (t *Template) NeedsInput() bool {
	return slices.ContainsFunc(t.fragments(), func(p *fragment) bool { return p.isPlaceholder && p.column == "" && (p.index == 0 || p.modifier != "") })
}

// Bind resolves the placeholders against the first input, or against an empty input if there is
// none. Braces that refer to nothing stay literal text, unless they look like a mistake. If no
// placeholder remains, the values are appended to the command. A placeholder whose value a shell
// could change or run is an error. Call Bind once, before Expand.
func (t *Template) Bind(first argsource.Input) (warnings []string, err error) {
	*t = *parse(t.original, t.options, first.Names)
	used, unknownColumn := false, ""
	for _, p := range t.fragments() {
		switch {
		case len(first.Values) == 0:
			p.isPlaceholder = false
		case !p.isPlaceholder && strings.Contains(p.text, "{%}"):
			return nil, errors.New("{%} (the job slot) is not supported: use {#} for a unique number, or --needs gpu=1 to give each task its own GPU")
		case !p.isPlaceholder && strings.Contains(p.text, "{=") && strings.Contains(p.text, "=}"):
			return nil, errors.New("{= … =} (a Perl expression) is not supported: use --shell and compute the value in the command")
		case !p.isPlaceholder:
			if names := p.possibleColumnNames(); first.Names != nil && names != nil {
				warnings = append(warnings, fmt.Sprintf("{%s} is not a column, and is passed as text", names[0]))
			}
		case p.column != "" && columnIndex(first.Names, p.column) < 0:
			if suggestion := suggest.Closest(p.column, slices.Values(first.Names)); suggestion != "" {
				return nil, fmt.Errorf("%s: there is no such column (did you mean {%s}?)", p.text, suggestion)
			}
			p.isPlaceholder = false
			if first.Names != nil {
				unknownColumn = p.text
				warnings = append(warnings, fmt.Sprintf("%s is not a column, and is passed as text", p.text))
			}
		case max(p.index, -p.index) > len(first.Values):
			p.isPlaceholder = false
			warnings = append(warnings, fmt.Sprintf("%s is passed as text, because the first input has no value number %d", p.text, p.index))
		default:
			used = true
			warning, err := p.checkColumn(first.Names)
			if err != nil {
				return nil, err
			}
			if warning != "" && !slices.Contains(warnings, warning) {
				warnings = append(warnings, warning)
			}
		}
	}
	switch {
	case used || len(first.Values) == 0:
	case unknownColumn != "":
		return nil, fmt.Errorf("%s: there is no such column; the columns are %.200s", unknownColumn, strings.Join(first.Names, ", "))
	case t.implicitShell:
		last := &t.argv[t.scriptIndex][len(t.argv[t.scriptIndex])-1]
		last.text = strings.TrimRight(last.text, "\n") + " "
		t.argv[t.scriptIndex] = append(t.argv[t.scriptIndex], fragment{isPlaceholder: true})
	default:
		t.argv = append(t.argv, word{{}, {isPlaceholder: true}, {}})
	}
	if err := t.checkArguments(); err != nil || t.scriptIndex == 0 {
		return warnings, err
	}
	if s, err := parseScript(t.argv[t.scriptIndex], t.shell); err == nil { // otherwise bindScript or the shell reports the error
		if err := s.checkAmpersands(); err != nil {
			return nil, err
		}
		t.outputFiles = t.findOutputFiles(s)
		t.outputClaims = make(map[uint64]outputClaim)
		switch {
		case !needsBash(s.file):
		case t.implicitShell:
			t.shell, t.argv[0] = "bash", word{{text: "bash"}}
		case t.shell == "sh" || t.shell == "dash":
			warnings = append(warnings, "the script has Bash syntax, which "+t.shell+" may misread without an error: run it with bash -c")
		}
	}
	return warnings, t.argv[t.scriptIndex].bindScript(t.shell)
}

// checkArguments rejects a placeholder in any argument that a shell would run as code, except in
// the template's own script at t.scriptIndex. Only that script gets its values as parameters. In
// any other, the value would become part of the code.
func (t *Template) checkArguments() error {
	argv := make([]string, len(t.argv))
	for i, w := range t.argv {
		for _, p := range w {
			argv[i] += p.text
		}
	}
	for i, w := range t.argv {
		at := slices.IndexFunc(w, func(p fragment) bool { return p.isPlaceholder && p.modifier != "#" })
		switch {
		case at < 0 || i == t.scriptIndex || !isScript(argv, i):
		case argv[i] == "": // the placeholder was appended by Bind
			return asScript.errorFor(&w[at])
		default:
			return inNestedShell.errorFor(&w[at])
		}
	}
	return nil
}
