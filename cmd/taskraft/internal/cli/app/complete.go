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

// completeWithin is how long a shell waits for names from the cluster.
const completeWithin = 500 * time.Millisecond

// completion is where the words for an argument or a flag come from.
type completion struct {
	names  func(context.Context, *client.Client) ([]string, error) // from the cluster
	words  []string                                                // known without it
	list   bool                                                    // several between commas
	both   bool                                                    // words also in capitals
	open   bool                                                    // more of the word is to come
	repeat bool                                                    // any number of arguments
}

// isCompletionRequest reports whether arg is the hidden command that a shell's completion script calls.
func isCompletionRequest(arg string) bool {
	return arg == cobra.ShellCompRequestCmd || arg == cobra.ShellCompNoDescRequestCmd
}

// complete has the shell complete a command's arguments and flags.
func (a *App) complete(cmd *cobra.Command, c Spec) {
	from, known := argumentNames(c.Use)
	if c.Names != nil {
		from, known = completion{names: c.Names}, true
	}
	switch {
	case known:
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			switch {
			case slices.Contains(a.Args, "--"): // a program and its arguments
				return nil, cobra.ShellCompDirectiveDefault
			case len(args) > 0 && !from.repeat:
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			found, how := a.completed(cmd, from, typed)
			return slices.DeleteFunc(found, func(s string) bool { return slices.Contains(args, s) }), how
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
		from := flagNames(r)
		// An error only means that another row has completed the flag already.
		_ = cmd.RegisterFlagCompletionFunc(r.Flag, func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return a.completed(cmd, from, typed)
		})
	}
}

// argumentNames are the names that the first argument of a command can have, by the word
// for it in its usage.
func argumentNames(use string) (completion, bool) {
	words := strings.Fields(use)
	if len(words) < 2 {
		return completion{}, false
	}
	word, repeat := strings.CutSuffix(strings.Trim(words[1], "[]"), "…")
	names, ok := map[string]func(context.Context, *client.Client) ([]string, error){
		"QUEUE": QueueNames, "WORKER": workerNames, "SCHEDULE": scheduleNames, "NAME": masterNames, "ID": nil,
	}[word]
	return completion{names: names, repeat: repeat}, ok
}

// flagNames are the words for a flag.
func flagNames(r *settings.Row) completion {
	c := completion{words: r.Choices(), list: r.List}
	if strings.Contains(r.Arg, "|") && r.Flag != "broadcast" {
		return c
	}
	switch r.Flag {
	case "queue":
		c.names = QueueNames
	case "worker":
		c.names = workerNames
	case "kind":
		c.names = kindNames
	case "masters":
		c.names = masterAddresses
	case "require", "broadcast":
		c.names = workerLabels
	case "state":
		c.both = true
	case "needs":
		c.names, c.open = amountNames, true
	case "label":
		c.names, c.open = labelKeys, true
		if r.Path != "" { // a worker's
			c.names, c.open = workerLabels, false
		}
	}
	return c
}

// completed returns the words that begin like what is typed. It says nothing when no
// master answers in time: the shell shows the command line again.
func (a *App) completed(cmd *cobra.Command, from completion, typed string) ([]string, cobra.ShellCompDirective) {
	found := from.words
	if from.names != nil {
		found = append(found, a.ask(cmd, from.names)...)
	}
	before := ""
	if at := strings.LastIndexByte(typed, ','); at >= 0 && from.list {
		before, typed = typed[:at+1], typed[at+1:]
	}
	var out []string
	for _, word := range found {
		if upper := strings.ToUpper(word); from.both && typed != "" && strings.HasPrefix(upper, typed) {
			word = upper
		}
		if strings.HasPrefix(word, typed) {
			out = append(out, before+word)
		}
	}
	slices.Sort(out)
	how := cobra.ShellCompDirectiveNoFileComp
	if from.open {
		how |= cobra.ShellCompDirectiveNoSpace
	}
	return slices.Compact(out), how
}

// ask asks the masters that the command line, the environment or the file names.
func (a *App) ask(cmd *cobra.Command, names func(context.Context, *client.Client) ([]string, error)) []string {
	a.Err = io.Discard // a warning would stand in the middle of what is typed
	in, _ := a.input(cmd)
	if bad := a.settle(a.Config.ClientRows(), in); len(bad) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), cmp.Or(a.CompletionTimeout, completeWithin))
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
	found, err := names(ctx, c)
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
