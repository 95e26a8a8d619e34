package runcmd

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

// warnOfTypos warns about words in the command or the inputs that are valid there, but were
// probably meant for run itself.
func warnOfTypos(a *app.App, f *runFlags) {
	if word := f.mistypedSeparator(); word != "" {
		a.Warn("%q is a part of the command: inputs follow :::, with a space on each side", word)
	}
	if len(f.command) > 0 && isLocalFileNotInPath(f.command[0]) {
		a.Warn("workers look for %s in their PATH: write ./%[1]s for the file in this directory", f.command[0])
	}
	warnOfFlagDifferences(a, f)
	rows := new(runFlags).rows()
	for _, word := range f.inputs.words {
		if resemblesSeparator(word) && !app.IsInputSeparator(word) {
			a.Warn("%q is an input: another source follows :::, with a space on each side", word)
		}
		if !app.IsFlag(word) {
			continue
		}
		name, _, _ := strings.Cut(word, "=")
		for _, row := range rows {
			if name == "--"+row.Flag || (row.Short != "" && strings.TrimRight(name, "0123456789") == "-"+row.Short) {
				a.Warn("%q comes after :::, so it is an input: flags go before the command", word)
			}
		}
	}
}

// isLocalFileNotInPath reports whether a bare name is a file in the current directory, but not a
// program in this machine's PATH.
func isLocalFileNotInPath(program string) bool {
	if info, err := os.Stat(program); err != nil || info.IsDir() || filepath.Base(program) != program {
		return false
	}
	_, err := exec.LookPath(program)
	return err != nil
}

func resemblesSeparator(word string) bool {
	return word == "::" || word == "::+" || strings.HasPrefix(word, ":::") || strings.HasSuffix(word, ":::")
}

// mistypedSeparator returns a word of the command that was probably meant to begin the inputs, or "".
func (f *runFlags) mistypedSeparator() string {
	if i := slices.IndexFunc(f.command, resemblesSeparator); i >= 0 && !f.inputs.hasSource() {
		return f.command[i]
	}
	return ""
}

// checkProgram rejects shell syntax in place of the program, because the run would wait forever for
// a worker that has such a program. Package app has already printed the corrected command.
func (f *runFlags) checkProgram() error {
	if len(f.command) == 0 || f.shell || app.IsScript(f.command) {
		return nil
	}
	program := f.command[0]
	if app.HasWord("cd export source . exit exec eval set unset", program) || (app.ShellAssignmentPattern.MatchString(program) && !app.AllExist(f.command[:1])) {
		return exit.With(exit.Usage, "add --shell, or use --env or --dir", "%s is not a program", phrase.Quoted(program))
	}
	return app.CheckOneCommand(f.command)
}
