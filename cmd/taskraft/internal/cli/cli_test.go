package cli

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
)

// runResult is the exit code and output of one run of the CLI.
type runResult struct {
	code        int
	out, errOut string
}

// syncBuffer stands in for a file, to which several goroutines may write concurrently. Commands
// rely on that. For example, a timer prints what a command is waiting for.
type syncBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *syncBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *syncBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// completions returns the shell completions for line. It uses a long timeout, so that the master
// responds in time even on a busy machine.
func completions(t *testing.T, env []string, line string) string {
	t.Helper()
	var out bytes.Buffer
	Run(t.Context(), strings.Split("__complete "+line, " "), app.IO{Out: &out, Err: io.Discard, Env: env, CompletionTimeout: time.Minute}, "v0-test")
	return strings.Join(strings.Fields(out.String()), " ")
}

// runIn runs the real command tree with the given stdin, and with env as its whole environment.
func runIn(t *testing.T, env []string, stdin string, args ...string) runResult {
	t.Helper()
	var out, errOut syncBuffer
	std := app.IO{In: strings.NewReader(stdin), Out: &out, Err: &errOut, Env: env}
	code := Run(t.Context(), args, std, "v0-test")
	return runResult{code, out.String(), errOut.String()}
}

func run(t *testing.T, args ...string) runResult {
	t.Helper()
	return runIn(t, nil, "", args...)
}

// wantCode checks that the run exited with code and that stderr contains every string in want. It
// also checks that stderr shows no stack trace and no invalid suggested command.
func (r runResult) wantCode(t *testing.T, code int, want ...string) {
	t.Helper()
	if r.code != code {
		t.Errorf("exit code %d, want %d; stderr:\n%s", r.code, code, r.errOut)
	}
	for _, w := range want {
		if !strings.Contains(r.errOut, w) {
			t.Errorf("stderr does not say %q:\n%s", w, r.errOut)
		}
	}
	for _, bad := range []string{"panic", "goroutine ", ".go:", "  hint: taskraft "} {
		if strings.Contains(r.errOut, bad) {
			t.Errorf("stderr shows %q:\n%s", bad, r.errOut)
		}
	}
}

func writeTempFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestNoTwoSettingsShareAName(t *testing.T) {
	flags := map[string]bool{}
	envs := map[string]bool{}
	paths := map[string]bool{}
	for _, r := range allSettings(new(app.Config)) {
		for name, seen := range map[string]map[string]bool{r.Flag: flags, r.Env: envs, r.Path: paths} {
			if name != "" && seen[name] {
				t.Errorf("%s is used twice", name)
			}
			seen[name] = true
		}
		if r.Doc == "" || r.Flag == "" {
			t.Errorf("%+v has no flag or no text", r)
		}
	}
}

func TestHelpShowsEveryVariable(t *testing.T) {
	shown := run(t, "master", "--help").out + run(t, "worker", "run", "--help").out + run(t, "task", "list", "--help").out
	for _, r := range allSettings(new(app.Config)) {
		if r.Env != "" && !strings.Contains(shown, "["+r.Env+"]") {
			t.Errorf("no --help shows %s", r.Env)
		}
	}
}

func TestEveryCommandHasHelp(t *testing.T) {
	for _, args := range [][]string{
		{"master"},
		{"worker", "run"},
		{"submit"},
		{"task", "list"},
		{"task", "get"},
		{"task", "wait"},
		{"task", "cancel"},
		{"task", "retry"},
		{"queue", "list"},
		{"queue", "get"},
		{"queue", "set"},
		{"queue", "pause"},
		{"queue", "resume"},
		{"queue", "delete"},
		{"cluster", "status"},
		{"cluster", "members"},
		{"cluster", "transfer"},
		{"cluster", "digest"},
		{"dev"},
		{"bench"},
		{"token", "create"},
		{"token", "list"},
		{"token", "get"},
		{"token", "allow"},
		{"token", "renew"},
		{"token", "remove"},
		{"whoami"},
		{"ui"},
		{"login"},
		{"logout"},
		{"context"},
		{"config", "show"},
		{"config", "validate"},
		{"version"},
		{"completion", "bash"},
	} {
		r := run(t, append(args, "--help")...)
		r.wantCode(t, exit.OK)
		if !strings.Contains(r.out, "Usage:") || r.errOut != "" {
			t.Errorf("%v --help prints\n%s%s", args, r.out, r.errOut)
		}
	}
}
