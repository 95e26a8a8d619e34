package taskcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func taskKillCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var reason string
	rows := settings.Table{
		{Flag: "reason", Arg: "TEXT", Whole: true, Value: settings.Text(&reason, nil), Doc: "reason to record on the task"},
	}
	return a.Command(app.Spec{
		Use: "kill ID… [flags]", Short: "Move waiting tasks to the dead-letter queue",
		Long: `Move waiting tasks to the dead-letter queue, where you can inspect them. They do not run
unless they are retried. A running task is not affected: use taskraft task cancel to stop
it.`,
		Example: "  taskraft task kill 1042 --reason 'the address is wrong'\n  taskraft dead list",
		Rows:    slices.Concat(rows, a.DataRows()),
		Args:    IDArgs(&ids, "taskraft task kill 1042"),
		Run: func(ctx context.Context, _ []string) error {
			return forEachTask(ctx, a, ids, func(ctx context.Context, c *client.Client, id uint64) (*taskraftv1.Task, error) {
				ctx, cancel := a.CallContext(ctx)
				defer cancel()
				outcome, t, err := c.Kill(ctx, id, reason)
				if err == nil && outcome == taskraftv1.Outcome_ALREADY_TERMINAL {
					err = exit.With(exit.Conflict, fmt.Sprintf("taskraft task get %d", id), "task %d has already finished: %s", id, t.GetState())
				}
				return t, err
			})
		},
	})
}
