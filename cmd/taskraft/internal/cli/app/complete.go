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

// defaultCompletionTimeout is how long a shell waits for names from the cluster.
const defaultCompletionTimeout = 500 * time.Millisecond

// completionSource is where the words for an argument or a flag come from.
type completionSource struct {
	fetch      func(context.Context, *client.Client) ([]string, error) // from the cluster
	static     []string                                                // known without it
	isList     bool                                                    // several between commas
	allowUpper bool                                                    // words also in capitals
	isPrefix   bool                                                    // more of the word is to come
	variadic   bool                                                    // any number of arguments
}

// isCompletionRequest reports whether arg is the hidden command that a shell's completion script calls.
func isCompletionRequest(arg string) bool {
	return arg == cobra.ShellCompRequestCmd || arg == cobra.ShellCompNoDescRequestCmd
}

// registerCompletions has the shell complete a command's arguments and flags.
func (a *App) registerCompletions(cmd *cobra.Command, c Spec) {
	source, known := argumentCompletion(c.Use)
	if c.Names != nil {
		source, known = completionSource{fetch: c.Names}, true
	}
	switch {
	case known:
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			switch {
			case slices.Contains(a.Args, "--"): // a program and its arguments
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
		return // cobra keeps the flags' functions in a global map, and with them the whole command tree
	}
	for _, r := range c.Rows {
		if r.IsSwitch() || strings.Contains(r.Arg, "FILE") || strings.Contains(r.Arg, "DIR") || strings.Contains(r.Arg, "PROGRAM") {
			continue
		}
		source := flagCompletion(r)
		// An error only means that another row has completed the flag already.
		_ = cmd.RegisterFlagCompletionFunc(r.Flag, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return a.completeWord(cmd, source, typed)
		})
	}
}

// argumentCompletion are the names that the first argument of a command can have, by the word
// for it in its usage.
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

// flagCompletion are the words for a flag.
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
		if r.Path != "" { // a worker's
			c.fetch, c.isPrefix = workerLabels, false
		}
	}
	return c
}

// completeWord returns the words that begin like what is typed. It says nothing when no
// master answers in time: the shell shows the command line again.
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

// fetchCompletions asks the masters that the command line, the environment or the file names.
func (a *App) fetchCompletions(cmd *cobra.Command, fetch func(context.Context, *client.Client) ([]string, error)) []string {
	a.Err = io.Discard // a warning would stand in the middle of what is typed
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

// CollectStrings are what get returns of each item.
func CollectStrings[T any](items []T, err error, get func(T) string) ([]string, error) {
	var out []string
	for _, item := range items {
		if s := get(item); s != "" {
			out = append(out, s)
		}
	}
	return out, err
}
