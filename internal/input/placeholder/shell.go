package placeholder

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/taskraft/taskraft/internal/input/argsource"
)

// touchesParametersPattern matches code that may hide, change or pass on the positional parameters.
var touchesParametersPattern = regexp.MustCompile(`\(\s*\)|\b(function|set|shift|source|eval)\b|(^|[\s;&|(])\.\s`)

// expandScript writes the script into argv[at], and returns the new argv. It appends the values as
// arguments, and replaces each placeholder with a reference to them. If copyParams is set, the
// script first copies those arguments to variables.
func (w word) expandScript(argv []string, at int, copyParams bool, in argsource.Input, number int) ([]string, error) {
	var script strings.Builder
	firstValue, prefix := len(argv), ""
	if copyParams {
		prefix = "taskraft_"
	}
	for _, p := range w {
		if !p.isPlaceholder {
			script.WriteString(p.text)
			continue
		}
		values, err := p.values(in, number)
		if err != nil {
			return nil, err
		}
		references := make([]string, len(values))
		for i, value := range values {
			if len(argv) == at+1 {
				// The first argument after the script becomes $0, so add one before the values.
				argv, firstValue = append(argv, "sh"), firstValue+1
			}
			index := slices.Index(argv[firstValue:], value)
			if index < 0 {
				index, argv = len(argv)-firstValue, append(argv, value)
			}
			references[i] = "${" + prefix + strconv.Itoa(firstValue+index-at-1) + "}"
		}
		script.WriteString(p.quoting.quote(references))
	}
	var prologue strings.Builder
	if copyParams && len(argv) > firstValue {
		for i := firstValue; i < len(argv); i++ {
			fmt.Fprintf(&prologue, "%s%d=${%[2]d}; ", prefix, i-at-1)
		}
		// The script has no arguments of its own. Clear the positional parameters, so that a file
		// that it sources does not see the values as arguments.
		if firstValue == at+2 {
			prologue.WriteString("set --; ")
		}
	}
	argv[at] = prologue.String() + script.String()
	return argv, nil
}

// quoting is the context of a placeholder in a script.
type quoting uint8

const (
	unquoted     quoting = iota
	wholeWord            // unquoted, and an argument by itself
	singleQuotes         // '…'
	dollarQuotes         // $'…'
	// noWordSplitting is a context in which the shell does not split an expansion into words:
	// double quotes, a here-document or arithmetic.
	noWordSplitting
)

// quote returns shell code that expands to exactly the values of the referenced parameters. Several
// values become separate words only if the placeholder is an unquoted argument by itself. Elsewhere
// they are joined into one word, because in x={} a second word would run as a command.
func (q quoting) quote(references []string) string {
	joined := strings.Join(references, " ")
	switch {
	case q == noWordSplitting, q == wholeWord && joined == "":
		return joined
	case q == wholeWord:
		return `"` + strings.Join(references, `" "`) + `"`
	case q == singleQuotes:
		return `'"` + joined + `"'`
	case q == dollarQuotes:
		return `'"` + joined + `"$'`
	}
	return `"` + joined + `"`
}
