package clustercmd

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
)

func clusterResumeCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "resume [flags]", Short: "Start a cluster that a restore has paused",
		Long: `Resume the queues and schedules that a restore has paused, and let retention remove expired
records again. Pauses from before the backup, and those that you have set since the restore,
stay as they are. Schedules continue from the current time.`,
		Example: "  taskraft snapshot restore monday.backup\n  taskraft cluster resume",
		Rows:    a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				ctx, cancel := a.CallContext(ctx)
				defer cancel()
				resp, err := c.ResumeCluster(ctx)
				if err != nil {
					return err
				}
				return a.Printer().PrintObject(resp, fmt.Sprint(resp.GetQueues()), func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "resumed %s and %s\n", phrase.Plural(int(resp.GetQueues()), "queue"), phrase.Plural(int(resp.GetSchedules()), "schedule"))
					return err
				})
			})
		},
	})
}
