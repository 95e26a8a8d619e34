// Package settingstest feeds typed values to a table of settings.
package settingstest

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// Resolve resolves flags and variables and returns what is wrong.
func Resolve(rows settings.Table, env map[string]string, args ...string) string {
	flags := pflag.NewFlagSet("t", pflag.ContinueOnError)
	rows.Bind(flags)
	if err := flags.Parse(args); err != nil {
		return err.Error()
	}
	var lines []string
	for _, p := range rows.Resolve(settings.Input{Flags: flags, Args: args, Env: env}) {
		lines = append(lines, p.String())
	}
	return strings.Join(lines, "\n")
}

// Check compares the value of a flag. A string in want also matches a part of the problems.
func Check(t *testing.T, flag, typed, problems string, got, want any) {
	t.Helper()
	switch text, isString := want.(string); {
	case isString && problems != "" && strings.Contains(problems, text):
	case problems != "" || got != want:
		t.Errorf("--%s=%q: got %v, %q, want %v", flag, typed, got, problems, want)
	}
}
