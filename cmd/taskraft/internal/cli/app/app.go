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

// IO is what a run of the program gets from outside.
type IO struct {
	In       io.Reader
	Out, Err io.Writer // must be safe for concurrent use, as files are
	Env      []string
	Process  bool // this run has the process to itself, and may set it up

	CompletionTimeout time.Duration // 0: defaultCompletionTimeout
}

// Program is the whole CLI, which is built on this package.
type Program struct {
	Root     func(*App) *cobra.Command // builds the command tree for a run
	Settings func() settings.Table     // of all commands
}

// commandTree returns a command tree that is only inspected.
func (p Program) commandTree() *cobra.Command { return p.Root(&App{Program: p}) }

// App is one run of the program.
type App struct {
	IO
	Program Program
	Version string
	Args    []string // with aliases expanded
	RawArgs []string // args before aliases were expanded
	Config  Config
	Caller  Caller // as whom a command calls the masters
	Cluster string // of the file of clusters; empty: the command does not go by it
	Raw     bool   // programs' output reaches the terminal as it is

	LogQueue *logqueue.Writer // in front of stderr; only a master or worker has one

	CheckOnly  bool // validate the command line, and run nothing
	completing bool // a shell asks for completions

	deferredWarnings *[]string // nil: warnings are written immediately
}

// Run runs a command line, reports its error and returns the exit code.
func (a *App) Run(ctx context.Context, args []string) int {
	a.Out, a.Err = sanitizeTerminal(a.Out), sanitizeTerminal(a.Err)
	err := a.Execute(ctx, args)
	a.resetScreens()
	defer a.resetScreens() // an error can quote a user's text too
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

// DeferWarnings holds back warnings until flush is called, so that they do not scroll away above a list. Meanwhile,
// only the calling goroutine may warn.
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

// Printer prints data in the format of -o.
func (a *App) Printer() *show.Printer {
	return &show.Printer{Out: a.Out, Format: show.Format(a.Config.Output), Color: a.UseColor(a.Out)}
}

// UseColor reports whether w is a terminal that may be coloured.
func (a *App) UseColor(w io.Writer) bool {
	return a.Getenv("NO_COLOR") == "" && a.Getenv("TERM") != "dumb" && IsTerminal(w)
}

// Getenv returns a variable of the environment, the last one of that name.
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
