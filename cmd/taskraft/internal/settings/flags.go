package settings

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
)

// rawFlag is the pflag.Value of a row. It only collects the texts for Resolve and rejects nothing,
// so that one run can report all problems.
type rawFlag struct {
	row   *Row
	texts []string
}

func (f *rawFlag) Set(s string) error {
	f.texts = append(f.texts, s)
	return nil
}

func (f *rawFlag) String() string { return "" }

// Type returns the placeholder for the flag's argument in usage texts.
func (f *rawFlag) Type() string {
	if f.row.IsSwitch() {
		return "bool"
	}
	return f.row.Arg
}

// Bind adds a flag to flags for each row, unless flags already has one of that name.
func (t Table) Bind(flags *pflag.FlagSet) {
	for _, r := range t {
		if flags.Lookup(r.Flag) != nil {
			continue
		}
		f := flags.VarPF(&rawFlag{row: r}, r.Flag, r.Short, r.usage())
		if r.IsSwitch() {
			f.NoOptDefVal = "true"
		}
	}
}

// usage returns the row's description for --help.
func (r *Row) usage() string {
	text := r.Doc
	if (r.Default != "" && !r.IsSwitch()) || r.Default == "true" {
		text += " (default " + r.Default + ")"
	}
	if r.Env != "" {
		text += " [" + r.Env + "]"
	}
	return text
}

// flagTexts returns the values that the command line gave for the row's flag.
func (r *Row) flagTexts(flags *pflag.FlagSet) []string {
	f := flags.Lookup(r.Flag)
	if f == nil {
		return nil
	}
	if g, ok := f.Value.(*rawFlag); ok {
		return g.texts
	}
	return nil
}

// UnknownFlags returns a problem for each flag in args that flags does not define. It uses pflag's
// rules to tell flags from their values. It also reports a boolean word that follows a switch.
func UnknownFlags(flags *pflag.FlagSet, args []string) []Problem {
	var out []Problem
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			break
		}
		switch name, short, hasValue := splitFlag(arg); {
		case name != "":
			f := flags.Lookup(name)
			switch {
			case f == nil:
				out = append(out, unknownFlagProblem(flags, name))
			case hasValue:
			case f.NoOptDefVal == "":
				i++
			case i+1 < len(args):
				out = append(out, checkWordAfterSwitch("--"+name, args[i+1])...)
			}
		case short != "":
			takesNext, bad := parseShorthands(flags, short)
			if bad != "" {
				out = append(out, Problem{Where: "-" + bad, Problem: "unknown flag -" + bad, Do: "see --help"})
			}
			if takesNext {
				i++
			}
		}
	}
	return out
}

// checkWordAfterSwitch rejects a word such as "false" that follows a switch and looks like its
// value. The switch would be turned on, and the word would become a positional argument.
func checkWordAfterSwitch(flag, word string) []Problem {
	switch strings.ToLower(word) {
	case "true", "false", "yes", "no", "on", "off":
		return []Problem{{
			Where: flag, Problem: "the next word is not taken as its value", Got: strconv.Quote(word), Want: flag + "=" + word,
			Do: "join them with =, or move the word before the flag if it is an argument",
		}}
	}
	return nil
}

// splitFlag parses --name, --name=value or -short. All results are empty if arg is not a flag.
func splitFlag(arg string) (name, short string, hasValue bool) {
	if rest, long := strings.CutPrefix(arg, "--"); long {
		name, _, hasValue = strings.Cut(rest, "=")
		return name, "", hasValue
	}
	if rest, ok := strings.CutPrefix(arg, "-"); ok && rest != "" {
		return "", rest, false
	}
	return "", "", false
}

// parseShorthands parses a group of one-letter flags, such as -qo. It reports whether the last
// letter takes the next argument as its value, and returns the first letter that is not a flag.
func parseShorthands(flags *pflag.FlagSet, letters string) (takesNext bool, bad string) {
	for i, c := range letters {
		if c > 0x7e {
			return false, string(c)
		}
		f := flags.ShorthandLookup(string(c))
		if f == nil {
			return false, string(c)
		}
		if f.NoOptDefVal == "" {
			return i == len(letters)-1, ""
		}
	}
	return false, ""
}

func unknownFlagProblem(flags *pflag.FlagSet, name string) Problem {
	p := Problem{Where: "--" + name, Problem: "unknown flag --" + name, Do: "see --help"}
	if near := Nearest(name, flagNames(flags)); near != "" {
		p.Problem += " (did you mean --" + near + "?)"
		p.Fix = Fix{Wrong: "--" + name, Right: "--" + near}
	}
	return p
}

func flagNames(flags *pflag.FlagSet) iter.Seq[string] {
	var names []string
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Hidden {
			names = append(names, f.Name)
		}
	})
	return slices.Values(names)
}

// argPositions lists the positions of the row's flag in args, counting from 1, such as "2 and 14".
func (r *Row) argPositions(args []string) string {
	var positions []string
	for i, arg := range args {
		if arg == "--" {
			break
		}
		name, short, _ := splitFlag(arg)
		if name == r.Flag || (r.Short != "" && strings.HasPrefix(short, r.Short)) {
			positions = append(positions, fmt.Sprint(i+1))
		}
	}
	return strings.Join(positions, " and ")
}
