package cli

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// forEachCommand calls f for each command that a user can call, help and completion included.
func forEachCommand(t *testing.T, f func(cmd *cobra.Command)) {
	t.Helper()
	root := rootCommand((&app.App{}))
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	var walk func(cmd *cobra.Command)
	count := 0
	walk = func(cmd *cobra.Command) {
		count++
		f(cmd)
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root)
	if count < 50 {
		t.Errorf("found %d commands only", count)
	}
}

// No line of any command's help is wider than a terminal, and wrapping does not split any word.
func TestHelpFitsTheTerminal(t *testing.T) {
	forEachCommand(t, func(cmd *cobra.Command) {
		var out bytes.Buffer
		cmd.SetOut(&out)
		cmd.InitDefaultHelpFlag()
		if err := cmd.Help(); err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(out.String()) {
			line = strings.TrimSuffix(line, "\n")
			if show.Width(line) > app.HelpWidth {
				t.Errorf("%s: %d columns: %s", cmd.CommandPath(), show.Width(line), line)
			}
		}
		words := strings.Fields(out.String())
		for _, text := range []string{cmd.Short, cmd.Long} {
			if text == cmd.Short && cmd.Long != "" {
				continue
			}
			for word := range strings.FieldsSeq(text) {
				if !slices.Contains(words, word) {
					t.Errorf("%s: the word %q is broken or missing", cmd.CommandPath(), word)
				}
			}
		}
	})
}

func TestHelpGroupsTheCommands(t *testing.T) {
	help := run(t, "--help").out
	if strings.Contains(help, "\nCommands:\n") {
		t.Errorf("a command has no section:\n%s", help)
	}
	for _, cmd := range Commands("").Commands() {
		if cmd.IsAvailableCommand() && !strings.Contains(help, "\n  "+cmd.Name()+" ") {
			t.Errorf("the help does not list %s", cmd.Name())
		}
	}
	rest := help
	for _, want := range []string{"\nEveryday commands:", "\n  submit ", "\n  task ", "\nCluster operations:", "\n  bench ", "\n  completion "} {
		var found bool
		_, rest, found = strings.Cut(rest, want)
		if !found {
			t.Fatalf("%q is missing or out of order:\n%s", want, help)
		}
	}
}
