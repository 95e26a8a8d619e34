package app

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/logqueue"
)

// IO holds the streams and the environment of one invocation.
type IO struct {
	In       io.Reader
	Out, Err io.Writer // must be safe for concurrent use, as files are
	Env      []string
	Process  bool // Process is set if the invocation owns the process, and may change process-wide settings.

	CompletionTimeout time.Duration // 0 means defaultCompletionTimeout
}

// Program gives this package access to the complete CLI, which it cannot import.
type Program struct {
	Root     func(*App) *cobra.Command // builds the command tree for an App
	Settings func() settings.Table     // returns the settings of all commands
}

// commandTree builds a command tree for inspection. Its commands must not be run.
func (p Program) commandTree() *cobra.Command { return p.Root(&App{Program: p}) }

// App is one invocation of the CLI.
type App struct {
	IO
	Program Program
	Version string
	Args    []string // with aliases expanded
	RawArgs []string // as typed, before aliases were expanded
	Config  Config
	Caller  Caller // the credentials for calls to the masters
	Cluster string // the name of the cluster chosen from the --clusters file, or ""
	Raw     bool   // pass the output of tasks to the terminal unfiltered

	LogQueue *logqueue.Writer // buffers stderr; nil except in a master or worker

	CheckOnly  bool // validate the command line without running the command
	completing bool // the invocation is a shell completion request

	deferredWarnings *[]string // nil unless DeferWarnings is in effect
}

// Run runs a command line, reports its error and returns the exit code.
func (a *App) Run(ctx context.Context, args []string) int {
	a.Out, a.Err = sanitizeTerminal(a.Out), sanitizeTerminal(a.Err)
	err := a.Execute(ctx, args)
	a.resetScreens()
	// Reset the colors again after the error is printed, because its message can quote
	// user-supplied text with color codes.
	defer a.resetScreens()
	return a.Finish(err)
}

// Execute parses and runs a command line. It does not report the error.
func (a *App) Execute(ctx context.Context, args []string) error {
	a.completing = slices.ContainsFunc(args, isCompletionRequest)
	root := a.Program.Root(a)
	a.RawArgs, a.Args = args, ExpandAliases(root, args)
	root.SetArgs(append([]string{}, a.Args...)) // given nil, cobra would read os.Args
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	return root.ExecuteContext(ctx)
}

// Info writes a line for the user to stderr.
func (a *App) Info(format string, args ...any) {
	fmt.Fprintf(a.Err, format+"\n", args...)
}

// Warn writes a warning to stderr.
func (a *App) Warn(format string, args ...any) {
	text := fmt.Sprintf("taskraft: warning: "+format, args...)
	if a.deferredWarnings != nil {
		*a.deferredWarnings = append(*a.deferredWarnings, text)
		return
	}
	a.Info("%s", text)
}

// DeferWarnings holds back warnings until flush is called, so that a long list does not scroll them
// off the screen. Until then, only the calling goroutine may call Warn.
func (a *App) DeferWarnings() (flush func()) {
	var warnings []string
	a.deferredWarnings = &warnings
	return func() {
		a.deferredWarnings = nil
		for _, text := range warnings {
			a.Info("%s", text)
		}
	}
}

// Printer returns a printer for stdout in the format that -o selects.
func (a *App) Printer() *show.Printer {
	return &show.Printer{Out: a.Out, Format: show.Format(a.Config.Output), Color: a.UseColor(a.Out)}
}

// UseColor reports whether w is a terminal and the environment allows colored output.
func (a *App) UseColor(w io.Writer) bool {
	return a.Getenv("NO_COLOR") == "" && a.Getenv("TERM") != "dumb" && IsTerminal(w)
}

// Getenv returns the value of an environment variable. If the name occurs more than once, the last
// value wins.
func (a *App) Getenv(name string) (value string) {
	for _, kv := range a.Env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}

// SortedKeys returns the keys of a map in order.
func SortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
