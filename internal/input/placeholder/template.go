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
	"github.com/taskraft/taskraft/internal/input/nearest"
)

// Command is a program with its arguments, environment variables and directory.
type Command struct {
	Argv []string
	Env  map[string]string
	Dir  string
}

// Template is a command with placeholders.
type Template struct {
	typed   Command
	options Options

	argv   []word
	env    map[string]word
	dir    word
	script int    // the index in argv of a shell's script; 0: there is none
	shell  string // the name of that shell
	owned  bool   // the user has given the script, but not the shell
	copied bool   // the script cannot rely on its positional parameters, so the values are copied to variables
}

// word is one argument, in pieces.
type word []piece

// piece is literal text or a placeholder.
type piece struct {
	text    string // as written
	holder  bool
	name    string // a column
	number  int    // a position from 1, or from the end if it is negative; 0 and no name: all values
	trim    string // ".", "/", "//" or "/."; "#": the input's number
	quoting quoting
}

// Options say how a command is written.
type Options struct {
	Shell   bool   // the words are a script, joined by spaces, for sh or, if it has its syntax, for Bash
	Replace string // the placeholder for the whole input, in place of {}
	OwnDir  bool   // each task has a working directory of its own
}

// Parse finds everything that may be a placeholder. Bind decides which ones are.
func Parse(c Command, o Options) *Template { return parse(c, o, nil) }

func parse(c Command, o Options, columns []string) *Template {
	t := &Template{typed: c, options: o, owned: o.Shell, env: make(map[string]word), dir: parseWord(c.Dir, o.Replace, columns, false)}
	if o.Shell {
		c.Argv = []string{"sh", "-c", strings.Join(c.Argv, " ")}
	}
	t.script, t.shell = scriptIn(c.Argv)
	t.copied = t.script > 0 && touchesParameters.MatchString(c.Argv[t.script])
	for i, text := range c.Argv {
		t.argv = append(t.argv, parseWord(text, o.Replace, columns, i > 0 && i == t.script))
	}
	if t.script > 0 {
		t.argv[t.script].unescape(t.shell)
	}
	for name, value := range c.Env {
		t.env[name] = parseWord(value, o.Replace, columns, false)
	}
	return t
}

var braces = regexp.MustCompile(`^\{(?:(#)|(?:(-?[1-9]\d{0,5})|([\pL_](?:[\pL\pN_ .-]*[\pL\pN_])?))?(\.|//|/\.|/)?)\}`)

func parseWord(text, replace string, columns []string, script bool) (w word) {
	from := 0
	for i := 0; i < len(text); {
		p, found := placeholderAt(text[i:], replace, columns)
		if !found || script && afterDollar(text, i) { // ${name} is the shell's
			i++
			continue
		}
		w = append(w, piece{text: text[from:i]}, p)
		i += len(p.text)
		from = i
	}
	return append(w, piece{text: text[from:]})
}

// afterDollar reports whether the brace at text[i] begins one of the shell's own expansions.
func afterDollar(text string, i int) bool {
	return i > 0 && text[i-1] == '$' && text[i] == '{' && !strings.HasPrefix(text[i:], "{}")
}

func placeholderAt(text, replace string, columns []string) (piece, bool) {
	if replace != "" && strings.HasPrefix(text, replace) {
		return piece{text: replace, holder: true}, true
	}
	if text[0] != '{' {
		return piece{}, false
	}
	found := braces.FindStringSubmatch(text)
	named, isColumn := columnAt(text, columns)
	if found == nil {
		return named, isColumn
	}
	if replace != "" && found[0] == "{}" {
		return piece{}, false
	}
	number, _ := strconv.Atoi(found[2])                                                         // 0 if there is none
	if isColumn && (number > len(columns) || found[3] != "" && column(columns, found[3]) < 0) { // as in {2024} and {No.}
		return named, true
	}
	return piece{text: found[0], holder: true, number: number, name: found[3], trim: found[1] + found[4]}, true
}

// pieces returns all pieces of the template, to read or to change.
func (t *Template) pieces() (all []*piece) {
	for _, w := range slices.Concat(t.argv, []word{t.dir}, slices.Collect(maps.Values(t.env))) {
		for i := range w {
			all = append(all, &w[i])
		}
	}
	return all
}

// Names returns the words in braces that may be names of columns.
func (t *Template) Names() (names []string) {
	for _, p := range t.pieces() {
		if p.name != "" {
			names = append(names, p.name)
		}
		for _, name := range p.strayNames() {
			names = append(names, strings.TrimRight(name, "/."))
		}
	}
	return names
}

// NeedsInput reports whether the command has a placeholder that cannot be meant as text, unlike {2} in a
// regular expression or {print} in an awk program.
func (t *Template) NeedsInput() bool {
	return slices.ContainsFunc(t.pieces(), func(p *piece) bool { return p.holder && p.name == "" && (p.number == 0 || p.trim != "") })
}

// Bind fits the template to its first input, or to an input without values if there is none. Braces that refer
// to nothing remain text, unless they look like a mistake. If no placeholder is left, the values are appended
// to the command. A placeholder whose value a shell could change or run is an error. Call Bind once, before Expand.
func (t *Template) Bind(first argsource.Input) (warnings []string, err error) {
	*t = *parse(t.typed, t.options, first.Names)
	used, stray := false, ""
	for _, p := range t.pieces() {
		switch {
		case len(first.Values) == 0:
			p.holder = false
		case !p.holder && strings.Contains(p.text, "{%}"):
			return nil, errors.New("{%} (the job slot) is not supported: use {#} for a unique number, or --needs gpu=1 to give each task its own GPU")
		case !p.holder && strings.Contains(p.text, "{=") && strings.Contains(p.text, "=}"):
			return nil, errors.New("{= … =} (a Perl expression) is not supported: use --shell and compute the value in the command")
		case !p.holder:
			if names := p.strayNames(); first.Names != nil && names != nil {
				warnings = append(warnings, fmt.Sprintf("{%s} is not a column, and is passed as text", names[0]))
			}
		case p.name != "" && column(first.Names, p.name) < 0:
			if near := nearest.Closest(p.name, slices.Values(first.Names)); near != "" {
				return nil, fmt.Errorf("%s: there is no such column (did you mean {%s}?)", p.text, near)
			}
			if p.holder = false; first.Names != nil {
				stray = p.text
				warnings = append(warnings, fmt.Sprintf("%s is not a column, and is passed as text", p.text))
			}
		case max(p.number, -p.number) > len(first.Values):
			p.holder = false
			warnings = append(warnings, fmt.Sprintf("%s is passed as text, because the first input has no value number %d", p.text, p.number))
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
	case stray != "":
		return nil, fmt.Errorf("%s: there is no such column; the columns are %.200s", stray, strings.Join(first.Names, ", "))
	case t.owned:
		last := &t.argv[t.script][len(t.argv[t.script])-1]
		last.text = strings.TrimRight(last.text, "\n") + " "
		t.argv[t.script] = append(t.argv[t.script], piece{holder: true})
	default:
		t.argv = append(t.argv, word{{}, {holder: true}, {}})
	}
	if err := t.checkArguments(); err != nil || t.script == 0 {
		return warnings, err
	}
	if s, err := parseScript(t.argv[t.script], t.shell); t.owned && err == nil && needsBash(s.file) {
		t.shell, t.argv[0] = "bash", word{{text: "bash"}}
	}
	return append(warnings, t.lostWork(len(first.Values) > 0)...), t.argv[t.script].bindScript(t.shell)
}

// checkArguments rejects a placeholder in any script but t.script, because its value would be written into the code.
func (t *Template) checkArguments() error {
	argv := make([]string, len(t.argv))
	for i, w := range t.argv {
		for _, p := range w {
			argv[i] += p.text
		}
	}
	for i, w := range t.argv {
		at := slices.IndexFunc(w, func(p piece) bool { return p.holder && p.trim != "#" })
		switch {
		case at < 0 || i == t.script || !isScript(argv, i):
		case argv[i] == "": // it was appended
			return asScript.of(&w[at])
		default:
			return inNestedShell.of(&w[at])
		}
	}
	return nil
}
