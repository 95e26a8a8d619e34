package app

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/kballard/go-shellquote"

	"github.com/taskraft/taskraft/internal/security/redact"
)

// A hint tells the user what to do after an error. Each of its lines is one of:
//
//	taskraft task list         a command; {arg} in it is the argument that the error is about
//	{same} --flag [VALUE]      the command that failed, with this flag
//	{help}                     the help of the command that failed
//	anything else              advice in prose
//
// A command is printed after "try:", and only if it passes the same checks as a typed command, so
// it can be pasted. It inherits the flags that say which cluster to call. Prose follows "hint:".

// connectionFlags select the cluster and the credentials.
var connectionFlags = []string{"--config", "--masters", "--clusters", "--cluster", "--cluster-key-file", "--token-file", "--ca-file"}

// maxCommandLength is the length of the longest command line that a hint may contain, in bytes.
const maxCommandLength = 500

// PrintHint prints a hint about an error that concerns the argument arg, which may be empty.
func (a *App) PrintHint(hint, arg string) {
	for line := range strings.Lines(hint) {
		line = strings.TrimSpace(line)
		switch first, rest, _ := strings.Cut(line, " "); first {
		case "{help}":
			a.suggestCommand(append(CommandWords(a.CommandLine().cmd), "--help"))
		case "{same}":
			a.suggestRerun(strings.Fields(rest))
		case "taskraft":
			// Do not offer `token allow` for pasting, because it would run with the token that was
			// just denied.
			if strings.HasPrefix(rest, "token allow ") {
				a.Info("  hint: ask an administrator to run: %s", line)
				continue
			}
			words, err := shellquote.Split(strings.ReplaceAll(rest, "{arg}", shellquote.Join(arg)))
			if (err != nil || !a.suggestCommand(a.withConnectionFlags(words))) && !strings.Contains(rest, "{arg}") {
				// The line is not a valid command, so print it as prose. It may be a sentence that
				// starts with "taskraft", or a command of a newer version.
				a.Info("  hint: %s", line)
			}
		case "chmod":
			a.Info("  try: %s", line)
		default:
			a.Info("  hint: %s", line)
		}
	}
}

// suggestRerun suggests running the same command again with an additional flag, unless it has that flag.
func (a *App) suggestRerun(flag []string) {
	if _, hasFlag := a.CommandLine().get(flag[0]); hasFlag && len(flag) == 1 {
		return
	}
	words := a.CommandLine().with(flag[0], flag[1:]...).words()
	// Name only the flag if the whole command cannot be printed, or if it reads standard input
	// ("-"). A pasted copy would not get the piped data.
	if slices.Contains(words, "-") || !isPrintable(words) {
		if a.IsValidCommand(words) {
			a.Info("  hint: run the command again with %s", shellquote.Join(flag...))
		}
		return
	}
	a.suggestCommand(words)
}

// suggestCommand prints a "try:" line with a command if the command is valid and printable, and
// reports whether it did.
func (a *App) suggestCommand(words []string) bool {
	ok := isPrintable(words) && a.IsValidCommand(words)
	if ok {
		a.Info("  try: %s", ShellCommand(words))
	}
	return ok
}

// isPrintable reports whether a command is short enough to suggest, and has no URL with secrets.
func isPrintable(words []string) bool {
	command := ShellCommand(words)
	return len(command) <= maxCommandLength && redact.Text(command) == command
}

// CommandLine parses the command line of this invocation.
func (a *App) CommandLine() CommandLine { return splitCommandLine(a.Program.commandTree(), a.Args) }

// withConnectionFlags adds this invocation's connection flags to a suggested command, so that it
// calls the same cluster.
func (a *App) withConnectionFlags(words []string) []string {
	current := a.CommandLine()
	suggested := splitCommandLine(a.Program.commandTree(), words)
	inherited := slices.DeleteFunc(current.Options, func(o Option) bool {
		_, set := suggested.get(o.Name)
		return set || !slices.Contains(connectionFlags, o.Name) || FindFlag(suggested.cmd, o.Name) == nil
	})
	if len(inherited) == 0 || slices.Contains(words, "--help") || current.cmd.Name() == "dev" { // the --masters of dev is a count, not a list of addresses
		return words
	}
	suggested.Options = append(suggested.Options, inherited...)
	return suggested.words()
}

// IsValidCommand reports whether a command line passes every check that precedes running it.
func (a *App) IsValidCommand(words []string) bool {
	streams := IO{In: strings.NewReader(""), Out: io.Discard, Err: io.Discard, Env: a.Env}
	return (&App{IO: streams, Program: a.Program, CheckOnly: true}).Execute(context.Background(), words) == nil
}
