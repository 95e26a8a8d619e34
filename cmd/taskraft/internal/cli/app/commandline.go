package app

import (
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// CommandLine is a command line split into its parts, so that aliases and hints can edit it.
// Its methods return edited copies.
type CommandLine struct {
	cmd     *cobra.Command
	Options []Option
	args    []string // positional arguments before --
	program []string // the words after --; nil if there is no --
}

// Option is one flag on a command line.
type Option struct {
	Name     string // with its dashes; the long name if the command has the flag
	Value    string
	hasValue bool
}

// splitCommandLine splits words, in which aliases are already expanded.
func splitCommandLine(root *cobra.Command, words []string) CommandLine {
	cmd, rest, _ := root.Find(words) // every command accepts arbitrary arguments, so Find cannot fail
	l := CommandLine{cmd: cmd}
	for i := 0; i < len(rest); i++ {
		switch word := rest[i]; {
		case word == "--":
			l.program = append([]string{}, rest[i+1:]...)
			return l
		case !IsFlag(word):
			l.args = append(l.args, word)
		default:
			var o Option
			o.Name, o.Value, o.hasValue = strings.Cut(word, "=")
			if f := FindFlag(cmd, o.Name); f != nil {
				o.Name = "--" + f.Name
				if !o.hasValue && f.NoOptDefVal == "" && i+1 < len(rest) {
					i++
					o.Value, o.hasValue = rest[i], true
				}
			}
			l.Options = append(l.Options, o)
		}
	}
	return l
}

// IsFlag reports whether a command-line argument is a flag. A single dash is not.
func IsFlag(word string) bool { return len(word) > 1 && word[0] == '-' }

// FindFlag looks up --name or -n among a command's own and inherited flags.
func FindFlag(cmd *cobra.Command, name string) *pflag.Flag {
	if long, ok := strings.CutPrefix(name, "--"); ok {
		return cmd.Flag(long)
	}
	if len(name) != 2 {
		return nil
	}
	return cmd.Flags().ShorthandLookup(name[1:])
}

// CommandWords returns the words that select cmd, without the program's name.
func CommandWords(cmd *cobra.Command) []string { return strings.Fields(cmd.CommandPath())[1:] }

// words converts the command line back to a list of arguments, without the program's name.
func (l CommandLine) words() []string {
	out := slices.Concat(CommandWords(l.cmd), l.args)
	for _, o := range l.Options {
		switch f := FindFlag(l.cmd, o.Name); {
		case !o.hasValue:
			out = append(out, o.Name)
		case f != nil && f.NoOptDefVal == "":
			out = append(out, o.Name, o.Value)
		default:
			out = append(out, o.Name+"="+o.Value)
		}
	}
	if l.program != nil {
		out = append(append(out, "--"), l.program...)
	}
	return out
}

// get returns the value of a flag, and whether the flag is present.
func (l CommandLine) get(name string) (string, bool) {
	i := slices.IndexFunc(l.Options, func(o Option) bool { return o.Name == name })
	if i < 0 {
		return "", false
	}
	return l.Options[i].Value, true
}

// without removes every occurrence of a flag.
func (l CommandLine) without(name string) CommandLine {
	l.Options = slices.DeleteFunc(slices.Clone(l.Options), func(o Option) bool { return o.Name == name })
	return l
}

// with sets a flag, which may have one value, and removes its earlier occurrences.
func (l CommandLine) with(name string, value ...string) CommandLine {
	l = l.without(name)
	l.Options = append(l.Options, Option{name, strings.Join(value, ""), len(value) > 0})
	return l
}

// ShellCommand formats the arguments of a taskraft command for pasting into a POSIX shell.
func ShellCommand(words []string) string { return "taskraft " + shellquote.Join(words...) }
