package queuecmd

import (
	"context"
	"errors"

	"charm.land/bubbletea/v2"
	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskarg"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/top"
)

// TopCommand returns `taskraft top`.
func TopCommand(a *app.App) *cobra.Command {
	var ids []uint64
	return a.Command(app.Spec{
		Use: "top [ID] [flags]", Short: "Monitor the cluster in a full-screen terminal view",
		Long: `Monitor masters, queues, workers, running tasks, failures, batches and throughput in the
terminal, refreshed once a second.
Leader changes are followed and reported. Press ? for the keys and q to quit.
With a task id, show that task's timeline.

The terminal must be at least 80 × 24. The view works over ssh and respects NO_COLOR.`,
		Example: `  taskraft top
  taskraft top 1042`,
		Rows: a.Config.MastersRows(),
		Args: func(cmd *cobra.Command, args []string) []settings.Problem {
			if len(args) == 0 {
				return nil
			}
			return taskarg.SingleIDArg(&ids, "taskraft top 1042")(cmd, args)
		},
		Run: func(ctx context.Context, _ []string) error {
			if !app.IsTerminal(a.Out) || !app.IsTerminal(a.In) || a.Getenv("TERM") == "dumb" {
				return exit.With(exit.Usage, "taskraft cluster status\ntaskraft queue list", "top needs a terminal")
			}
			return a.WithQuietClient(ctx, func(ctx context.Context, c *client.Client) error {
				model := top.New(ctx, top.NewReader(c, a.Config.Masters))
				if len(ids) > 0 {
					model.ShowTask(ids[0])
				}
				return runTop(ctx, a, model)
			})
		},
	})
}

func runTop(ctx context.Context, a *app.App, model *top.Model) error {
	_, err := tea.NewProgram(model, tea.WithContext(ctx), tea.WithInput(a.In), tea.WithOutput(app.RawTerminal(a.Out)), tea.WithEnvironment(a.Env), tea.WithoutSignalHandler()).Run()
	if ctx.Err() != nil || errors.Is(err, tea.ErrInterrupted) {
		return exit.Silent(exit.Interrupted)
	}
	return err
}
