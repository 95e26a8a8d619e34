package taskcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskwait"
)

func taskDeleteCommand(a *app.App) *cobra.Command {
	var ids []uint64
	return a.Command(app.Spec{
		Use: "delete ID… [flags]", Short: "Delete the records of finished tasks",
		Long: `Delete the records of finished tasks and of their child tasks, also from the archive. Their
idempotency keys stay until they expire, or until taskraft task release-key frees them.

A deletion runs no compensation: cancel a DEAD workflow first if it is inside a saga. A child
task that is unfinished, or DEAD inside a saga, prevents the deletion.`,
		Example: "  taskraft task delete $(taskraft task list --state dead -o name)",
		Rows:    a.Config.ClientRows(),
		Args:    taskarg.IDArgs(&ids, "taskraft task delete 1042"),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				code := exit.OK
				for _, id := range ids {
					callCtx, cancel := a.CallContext(ctx)
					err := c.Delete(callCtx, id)
					cancel()
					switch {
					case err == nil:
						a.Info("task %d deleted", id)
					case len(ids) == 1 || ctx.Err() != nil:
						return err
					default:
						code = taskwait.WorseExitCode(code, a.ReportForArg(fmt.Sprint(id), fmt.Errorf("task %d: %w", id, err)))
					}
				}
				if code != exit.OK {
					return exit.Silent(code)
				}
				return nil
			})
		},
	})
}
