package accesscmd

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/contexts"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// contextArgs returns the argument check for a command that takes an optional context name. The
// check warns a user who has passed a token by mistake.
func contextArgs(verb string) func(*cobra.Command, []string) []settings.Problem {
	check := app.NameArgs("NAME", "context", "taskraft "+verb+" prod", "taskraft context", 1)
	return func(cmd *cobra.Command, args []string) []settings.Problem {
		if len(args) == 0 {
			return nil
		}
		problems := check(cmd, args)
		for i, arg := range args {
			if strings.HasPrefix(arg, "tktok1_") {
				problems[i] = settings.Problem{Where: "argument NAME", Problem: "this is a token, and other users can see command-line arguments", Do: "rotate the token, and pass the new one on standard input"}
			}
		}
		return problems
	}
}

// contextView is a context as `taskraft context` prints it.
type contextView struct {
	Name    string   `json:"name"`
	Current bool     `json:"current"`
	Masters []string `json:"masters"`
	Token   string   `json:"token"` // the token's id, not its secret
}

// ContextCommand returns `taskraft context`.
func ContextCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "context [NAME] [flags]", Short: "List saved cluster contexts, or switch to one",
		Long: `List the contexts saved by taskraft login, or switch to another context. Flags, environment
variables and the --config file take precedence over a context. A context's token is only
ever sent to that context's masters.`,
		Example: "  taskraft context\n  taskraft context prod",
		Rows:    a.Config.OutputRows(), Args: contextArgs("context"), Names: a.ContextNames,
		Run: func(_ context.Context, args []string) error {
			f, err := a.ReadContexts()
			if err != nil {
				return err
			}
			if len(args) == 0 {
				return printContexts(a, f)
			}
			if _, ok := f.Contexts[args[0]]; !ok {
				return exit.With(exit.NotFound, "taskraft context\ntaskraft login "+args[0], "there is no context %s", args[0])
			}
			f.Current = args[0]
			if err := f.Save(); err != nil {
				return exit.With(exit.Data, "", "switch context: %w", err)
			}
			a.Info("switched to context %s", args[0])
			return nil
		},
	})
}

func printContexts(a *app.App, f *contexts.File) error {
	type V = contextView
	list := show.NewList(a.Printer(), "contexts", func(v V) string { return v.Name }, []show.Column[V]{
		{Head: "CONTEXT", Cell: func(v V) string { return v.Name }},
		{Head: "CURRENT", Cell: func(v V) string { return phrase.YesNo(v.Current) }},
		{Head: "MASTERS", Cell: func(v V) string { return strings.Join(v.Masters, ",") }},
		{Head: "TOKEN", Cell: func(v V) string { return v.Token }},
	})
	for _, name := range f.Names() {
		c := f.Contexts[name]
		v := V{Name: name, Current: name == f.Current, Masters: c.Masters, Token: "damaged"}
		if t, err := trust.ParseToken(c.Token); err == nil {
			v.Token = t.ID().Short()
		}
		if err := list.Add(v); err != nil {
			return err
		}
	}
	if list.Count() == 0 && a.Printer().IsHumanReadable() {
		a.Info("no contexts: see taskraft login --help")
	}
	return list.Close()
}

// LogoutCommand returns `taskraft logout`.
func LogoutCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "logout [NAME]", Short: "Delete a saved context and its token",
		Long: `Delete a saved context and its token from this machine. The default is the current context.
The token itself stays valid until you revoke it with taskraft token remove.`,
		Args: contextArgs("logout"), Names: a.ContextNames,
		Run: func(_ context.Context, args []string) error {
			f, err := a.ReadContexts()
			if err != nil {
				return err
			}
			name := append(args, f.Current)[0]
			if name == "" {
				return exit.With(exit.NotFound, "taskraft context", "no context is in use")
			}
			if _, ok := f.Contexts[name]; !ok {
				return exit.With(exit.NotFound, "taskraft context", "there is no context %q", name)
			}
			delete(f.Contexts, name)
			if f.Current == name {
				f.Current = ""
			}
			if err := f.Save(); err != nil {
				return exit.With(exit.Data, "", "delete the saved token: %w", err)
			}
			a.Info("context %s deleted", name)
			return nil
		},
	})
}
