package queuecmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/fanout"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

func queueDeleteCommand(a *app.App) *cobra.Command {
	var names []string
	var records bool
	rows := settings.Table{{Flag: "records", Value: settings.Switch(&records), Doc: "also delete the records of the queues' finished tasks, including archived ones"}}
	check := app.QueueArgs("delete", 1000)
	return a.Command(app.Spec{
		Use: "delete QUEUE… [flags]", Short: "Delete queues and their settings",
		Long: `Delete queues and their settings. A queue cannot be deleted while it has unfinished tasks or
a schedule submits to it. The next submit creates the queue again, with default settings.

Unused queues without settings are removed automatically.`,
		Example: "  taskraft queue delete customer-1042 --records",
		Rows:    slices.Concat(rows, a.Config.ClientRows()),
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			names = args
			return check(cmd, args)
		},
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				failures := fanout.Failures{App: a, ArgCount: len(names), Noun: "queue"}
				err := fanout.Calls[string, uint64]{
					Call: fanout.WithTimeout(a, func(ctx context.Context, name string) (uint64, error) { return c.DeleteQueue(ctx, name, records) }),
					Report: func(name string, n uint64, err error) error {
						switch {
						// --records also deletes archived tasks, which the returned count omits.
						case err == nil && records:
							a.Info("queue %s deleted, with %s and any archived tasks", name, phrase.Plural(int(n), "record"))
						case err == nil:
							a.Info("queue %s deleted, with %s", name, phrase.Plural(int(n), "record"))
						}
						return failures.Add(ctx, name, err)
					},
				}.Run(ctx, a, slices.Values(names))
				return failures.Result(err)
			})
		},
	})
}
