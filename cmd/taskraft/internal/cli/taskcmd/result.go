package taskcmd

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

func taskResultCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var waitTimeout time.Duration
	selector := new(taskSelector)
	return a.Command(app.Spec{
		Use: "result ID [flags]", Short: "Print a task's result, waiting for it if necessary",
		Long: `Print a task's result, as taskraft submit --wait does: the value that its handler returned,
or the output of its command. If the task has not finished, wait for it. The exit code is 0
if the task SUCCEEDED, 3 if it is DEAD, and 4 if it is CANCELLED. It is 1 if the task
SUCCEEDED but a part of its command's output is missing, and 6 if the token may not read the result.`,
		Example: "  taskraft task result 1042\n  taskraft task result 1042 --for 10s > report.json",
		Rows:    slices.Concat(settings.Table{app.WaitRow(&waitTimeout), a.RawRow()}, selector.rows(), a.DataRows()),
		Args:    selector.args(&ids, taskarg.SingleIDArg(&ids, "taskraft task result 1042")),
		Run: func(ctx context.Context, _ []string) error {
			ctx, cancel := app.WithWaitLimit(ctx, waitTimeout)
			defer cancel()
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if err := selector.resolve(ctx, a, c, ids); err != nil {
					return err
				}
				return taskwait.WaitOne(ctx, a, c, ids[0])
			})
		},
	})
}
