package placeholder

import (
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/argsource"
)

// Expand returns the command for one input. number is the input's sequence number, for {#}.
func (t *Template) Expand(in argsource.Input, number int) (c Command, err error) {
	c.Argv = make([]string, 0, len(t.argv))
	script := 0
	for i, w := range t.argv {
		// Leave an empty argument for the script. It is filled in below, once the number of
		// arguments is known.
		if i > 0 && i == t.scriptIndex {
			script, c.Argv = len(c.Argv), append(c.Argv, "")
			continue
		}
		if len(w) == 1 {
			c.Argv = append(c.Argv, w[0].text)
			continue
		}
		args, err := w.expand(in, number)
		if err != nil {
			return c, err
		}
		c.Argv = append(c.Argv, args...)
	}
	if t.scriptIndex > 0 {
		if c.Argv, err = t.argv[t.scriptIndex].expandScript(c.Argv, script, t.copyParams, in, number); err != nil {
			return c, err
		}
	}
	if len(t.env) > 0 {
		c.Env = make(map[string]string, len(t.env))
	}
	for name, w := range t.env {
		if c.Env[name], err = w.expandText(in, number); err != nil {
			return c, err
		}
	}
	c.Dir, err = t.dir.expandText(in, number)
	return c, err
}

// expand returns the arguments for a word. A word that is just a placeholder yields one argument
// per value, and any other word yields one argument.
func (w word) expand(in argsource.Input, number int) ([]string, error) {
	if w.isSinglePlaceholder() {
		return w[1].values(in, number)
	}
	text, err := w.expandText(in, number)
	return []string{text}, err
}

func (w word) isSinglePlaceholder() bool {
	return len(w) == 3 && w[0].text == "" && w[1].isPlaceholder && w[2].text == ""
}

func (w word) expandText(in argsource.Input, number int) (string, error) {
	if len(w) == 1 {
		return w[0].text, nil
	}
	var text strings.Builder
	for _, p := range w {
		if !p.isPlaceholder {
			text.WriteString(p.text)
			continue
		}
		values, err := p.values(in, number)
		if err != nil {
			return "", err
		}
		text.WriteString(strings.Join(values, " "))
	}
	return text.String(), nil
}

// values returns the values that a placeholder stands for.
func (f fragment) values(in argsource.Input, number int) ([]string, error) {
	values := in.Values
	switch {
	case f.modifier == "#":
		return []string{strconv.Itoa(number)}, nil
	case f.column != "":
		i := columnIndex(in.Names, f.column)
		if i < 0 {
			return nil, fmt.Errorf("it has no value for %s", f.text)
		}
		values = values[i : i+1]
	// The input has too few values for this index, as can happen in a short line or in the last
	// group of inputs.
	case max(f.index, -f.index) > len(values):
		return nil, nil
	case f.index > 0:
		values = values[f.index-1 : f.index]
	case f.index < 0:
		values = values[len(values)+f.index:][:1]
	}
	if f.modifier == "" {
		return values, nil
	}
	trimmed := make([]string, len(values))
	for i, value := range values {
		trimmed[i] = trimPath(value, f.modifier)
	}
	return trimmed, nil
}

// trimPath returns the part of a path or URL that modifier selects. Unlike package path, it does
// not clean the path.
func trimPath(value, modifier string) string {
	slash := strings.LastIndexAny(value, "/"+string(filepath.Separator))
	switch modifier {
	case "/":
		return value[slash+1:]
	case "/.":
		return trimPath(value[slash+1:], ".")
	case ".":
		return strings.TrimSuffix(value, path.Ext(value[slash+1:]))
	}
	if bare := strings.TrimRight(value, "/"); bare != value && bare != "" {
		return trimPath(bare, modifier)
	}
	if slash < 0 {
		return "."
	}
	return value[:max(len(strings.TrimRight(value[:slash], "/")), 1)]
}

// ExpandNames expands the placeholders in text to file names. group means that in combines the
// values of several inputs. A text such as {.}.png then yields one name for each value.
func ExpandNames(text, replace string, in argsource.Input, number int, group bool) (names []string, _ error) {
	w := parseWord(text, replace, in.Names, false)
	if !group || slices.ContainsFunc(w, func(p fragment) bool { return p.index != 0 || p.column != "" }) {
		return w.expand(in, number)
	}
	for value := range slices.Chunk(in.Values, 1) {
		name, err := w.expandText(argsource.Input{Values: value}, number)
		if err != nil {
			return nil, err
		}
		names = append(names, name)
	}
	return names, nil
}
