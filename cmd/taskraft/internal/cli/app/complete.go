package app

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// defaultCompletionTimeout limits how long shell completion waits for names from the cluster.
const defaultCompletionTimeout = 500 * time.Millisecond

// completionSource describes the shell completions of an argument or a flag.
type completionSource struct {
	fetch      func(context.Context, *client.Client) ([]string, error) // fetches candidates from the cluster
	static     []string                                                // candidates that need no request
	isList     bool                                                    // the value is a comma-separated list
	allowUpper bool                                                    // candidates also match in upper case
	isPrefix   bool                                                    // a candidate is a prefix, so no space follows it
	variadic   bool                                                    // the argument may be repeated
}

// isCompletionRequest reports whether arg is the hidden command that a shell's completion script calls.
func isCompletionRequest(arg string) bool {
	return arg == cobra.ShellCompRequestCmd || arg == cobra.ShellCompNoDescRequestCmd
}

// registerCompletions sets up shell completion for a command's arguments and flags.
func (a *App) registerCompletions(cmd *cobra.Command, c Spec) {
	source, known := argumentCompletion(c.Use)
	if c.Names != nil {
		source, known = completionSource{fetch: c.Names}, true
	}
	switch {
	case known:
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			switch {
			case slices.Contains(a.Args, "--"): // the words after -- belong to another program
				return nil, cobra.ShellCompDirectiveDefault
			case len(args) > 0 && !source.variadic:
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			found, directive := a.completeWord(cmd, source, typed)
			return slices.DeleteFunc(found, func(s string) bool { return slices.Contains(args, s) }), directive
		}
	case c.Args == nil:
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	if !a.completing {
		// Register the flags' completions only for a completion request. cobra stores them in a
		// global map, which would keep the command tree from being garbage collected.
		return
	}
	for _, r := range c.Rows {
		if r.IsSwitch() || strings.Contains(r.Arg, "FILE") || strings.Contains(r.Arg, "DIR") || strings.Contains(r.Arg, "PROGRAM") {
			continue
		}
		source := flagCompletion(r)
		// An error only means that another row has already registered this flag.
		_ = cmd.RegisterFlagCompletionFunc(r.Flag, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return a.completeWord(cmd, source, typed)
		})
	}
}

// argumentCompletion returns the completions of a command's first argument, based on its
// placeholder in the usage line. It returns false if it does not know the placeholder.
func argumentCompletion(use string) (completionSource, bool) {
	words := strings.Fields(use)
	if len(words) < 2 {
		return completionSource{}, false
	}
	placeholder, variadic := strings.CutSuffix(strings.Trim(words[1], "[]"), "…")
	names, ok := map[string]func(context.Context, *client.Client) ([]string, error){
		"QUEUE": QueueNames, "WORKER": workerNames, "SCHEDULE": scheduleNames, "NAME": masterNames, "ID": nil,
	}[placeholder]
	return completionSource{fetch: names, variadic: variadic}, ok
}

// flagCompletion returns the completions of a flag's value.
func flagCompletion(r *settings.Row) completionSource {
	c := completionSource{static: r.Choices(), isList: r.List}
	if strings.Contains(r.Arg, "|") && r.Flag != "broadcast" {
		return c
	}
	switch r.Flag {
	case "queue":
		c.fetch = QueueNames
	case "worker":
		c.fetch = workerNames
	case "kind":
		c.fetch = kindNames
	case "masters":
		c.fetch = masterAddresses
	case "require", "broadcast":
		c.fetch = workerLabels
	case "state":
		c.allowUpper = true
	case "needs":
		c.fetch, c.isPrefix = resourceNames, true
	case "label":
		c.fetch, c.isPrefix = labelKeys, true
		if r.Path != "" { // this is the --label of a worker, not of a task
			c.fetch, c.isPrefix = workerLabels, false
		}
	}
	return c
}

// completeWord returns the candidates that start with the typed text. If no master responds in
// time, it prints no error, so the shell just shows the command line again.
func (a *App) completeWord(cmd *cobra.Command, source completionSource, typed string) ([]string, cobra.ShellCompDirective) {
	found := source.static
	if source.fetch != nil {
		found = append(found, a.fetchCompletions(cmd, source.fetch)...)
	}
	before := ""
	if comma := strings.LastIndexByte(typed, ','); comma >= 0 && source.isList {
		before, typed = typed[:comma+1], typed[comma+1:]
	}
	var out []string
	for _, word := range found {
		if upper := strings.ToUpper(word); source.allowUpper && typed != "" && strings.HasPrefix(upper, typed) {
			word = upper
		}
		if strings.HasPrefix(word, typed) {
			out = append(out, before+word)
		}
	}
	slices.Sort(out)
	directive := cobra.ShellCompDirectiveNoFileComp
	if source.isPrefix {
		directive |= cobra.ShellCompDirectiveNoSpace
	}
	return slices.Compact(out), directive
}

// fetchCompletions connects to the masters that the flags, the environment or the configuration
// file specify, and calls fetch. It returns nil on any error.
func (a *App) fetchCompletions(cmd *cobra.Command, fetch func(context.Context, *client.Client) ([]string, error)) []string {
	a.Err = io.Discard // a warning would appear in the middle of the user's command line
	in, _ := a.readSettingsInput(cmd)
	if problems := a.resolveSettings(a.Config.ClientRows(), in); len(problems) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(a.CompletionTimeout, defaultCompletionTimeout))
	defer cancel()
	cfg, err := a.Caller.ClientConfig(a.Config.Masters)
	if err != nil {
		return nil
	}
	c, err := client.New(cfg)
	if err != nil {
		return nil
	}
	defer c.Close()
	found, err := fetch(ctx, c)
	if err != nil {
		return nil
	}
	return found
}

// CollectStrings returns the non-empty results of get for the items. It passes err through, so that
// a caller can return the outcome of a list call in one statement.
func CollectStrings[T any](items []T, err error, get func(T) string) ([]string, error) {
	var out []string
	for _, item := range items {
		if s := get(item); s != "" {
			out = append(out, s)
		}
	}
	return out, err
}
