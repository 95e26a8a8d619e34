package app

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// mistakeChecks lists the checks for valid command lines that are probably mistakes. Each returns a
// warning or "", and a better command line if it knows one.
var mistakeChecks = []func(CommandLine) (warning string, suggestion []string){payloadMistake, misplacedFlag, shellMistake}

// withoutMistakes corrects a command line with every fix that mistakeChecks offers. It is applied
// to a command before that is suggested, so that a user who pastes the command does not get another
// warning.
func withoutMistakes(root *cobra.Command, words []string) []string {
	for _, check := range mistakeChecks {
		if _, suggestion := check(splitCommandLine(root, words)); suggestion != nil {
			words = suggestion
		}
	}
	return words
}

// warnAboutMistakes points out valid input that is probably not what the user meant. The command
// still runs as typed, because scripts may rely on that meaning.
func (a *App) warnAboutMistakes(l CommandLine) {
	for _, check := range mistakeChecks {
		if warning, words := check(l); warning != "" {
			a.Warn("%s", warning)
			if words != nil {
				a.suggestCommand(withoutMistakes(l.cmd.Root(), words))
			}
		}
	}
}

func payloadMistake(l CommandLine) (warning string, suggestion []string) {
	payload, _ := l.get("--payload")
	_, hasContentType := l.get("--content-type")
	if file, ok := strings.CutPrefix(payload, "@"); ok && (file == "-" || AllExist([]string{file})) {
		return "the payload is the text " + phrase.Quoted(payload) + ", not the contents of the file", l.without("--payload").with("--payload-file", file).words()
	}
	if !hasContentType && strings.HasPrefix(payload, "{") && strings.HasSuffix(payload, "}") && !strings.Contains(payload, "\n") && !json.Valid([]byte(payload)) {
		return `the payload is not valid JSON and is sent as text: JSON needs double quotes around keys and strings, inside single quotes for the shell, as in --payload '{"to":"ann"}'`, nil
	}
	return "", nil
}

const shellOperators = "| || && > >> < 2>&1"

// ShellAssignmentPattern matches a word that a shell treats as a variable assignment.
var ShellAssignmentPattern = regexp.MustCompile(`^[A-Za-z_]\w*=`)

// shellMistake detects a task's command that uses shell syntax, although it will run without a
// shell.
func shellMistake(l CommandLine) (warning string, suggestion []string) {
	if len(l.program) == 0 || l.cmd.Name() == "step" {
		return "", nil
	}
	var inputs []string
	if isRun(l.cmd) {
		_, hasShellFlag := l.get("--shell")
		l.program, inputs = CutInputs(l.program)
		if hasShellFlag || len(l.program) == 0 || IsScript(l.program) {
			return "", nil
		}
	}
	const noShell = "commands run without a shell, so "
	program := l.program[0]
	script := slices.Clone(l.program)
	for i, word := range script {
		if !HasWord(shellOperators, word) {
			script[i] = shellquote.Join(word)
		}
	}
	operator := slices.IndexFunc(l.program, func(word string) bool { return HasWord(shellOperators, word) })
	if operator < 0 && isRun(l.cmd) {
		operator = indexOfShellSyntax(l.program)
	}
	switch name, _, hasSpace := strings.Cut(program, " "); {
	case ShellAssignmentPattern.MatchString(name) && len(l.program) > 1:
		l.program = slices.Concat([]string{"env"}, l.program, inputs)
		return noShell + phrase.Quoted(program) + " is taken as the name of a program", l.words()
	case hasSpace && len(l.program) == 1 && !strings.ContainsAny(name, `/\`):
		warning = noShell + phrase.Quoted(program) + " is taken as the name of a program"
		script = l.program
	case HasWord("cd export source", program):
		warning = noShell + "the shell builtin " + program + " is not available"
	case operator >= 0:
		warning = noShell + phrase.Quoted(l.program[operator]) + " is passed to " + phrase.Quoted(program) + " as an argument"
	default:
		return "", nil
	}
	if isRun(l.cmd) {
		l.program = slices.Concat(l.program, inputs)
		return warning, l.with("--shell").words()
	}
	l.program = []string{"sh", "-c", strings.Join(script, " ")}
	return warning, l.words()
}

// misplacedFlag detects --wait or --follow as the last word after --, where it is passed to the
// task's command.
func misplacedFlag(l CommandLine) (warning string, suggestion []string) {
	last := len(l.program) - 1
	_, waits := l.get("--wait")
	_, follows := l.get("--follow")
	if l.cmd.Name() != "submit" || last < 1 || waits || follows || !HasWord("--wait --follow", l.program[last]) {
		return "", nil
	}
	flag := l.program[last]
	l.program = l.program[:last]
	return flag + " comes after --, so it is passed to " + phrase.Quoted(l.program[0]), l.with(flag).words()
}
