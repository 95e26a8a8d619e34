// Package settingstest helps to test how a table of settings parses the user's input.
package settingstest

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// Resolve resolves rows from args and env, and returns the problems one per line.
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

// Check fails the test unless the flag's value got equals want without problems. If want is a
// string, the test also passes if the problems contain that string.
func Check(t *testing.T, flag, typed, problems string, got, want any) {
	t.Helper()
	switch text, isString := want.(string); {
	case isString && problems != "" && strings.Contains(problems, text):
	case problems != "" || got != want:
		t.Errorf("--%s=%q: got %v, %q, want %v", flag, typed, got, problems, want)
	}
}
