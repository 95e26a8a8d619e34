package batchcmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

func batchSetCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var jobs int
	rows := settings.Table{{Flag: "jobs", Short: "j", Arg: "N", Value: settings.Int(&jobs, 1, 1<<30, nil), Doc: "run at most N tasks at a time, across all workers"}}
	return a.Command(app.Spec{
		Use: "set ID --jobs N [flags]", Short: "Change the concurrency limit of a run",
		Long:    "Change the concurrency limit of a run that was started with --jobs. Running tasks continue.",
		Example: "  taskraft batch set 7 --jobs 16",
		Rows:    slices.Concat(rows, a.Config.ClientRows()),
		Args:    batchIDArg(&ids, "batch set"),
		Run: func(ctx context.Context, _ []string) error {
			if jobs == 0 {
				return exit.With(exit.Usage, "add --jobs N", "there is nothing to change")
			}
			return withParts(ctx, a, ids[0], func(ctx context.Context, c *client.Client, parts runs.Parts) error {
				if parts.Sum().GetState() != taskraftv1.BatchState_BATCH_RUNNING {
					return exit.With(exit.Conflict, "", "batch %d is not running", ids[0])
				}
				ctx, cancel := a.CallContext(ctx)
				defer cancel()
				return setJobs(ctx, a, c, parts, jobs)
			})
		},
	})
}

func setJobs(ctx context.Context, a *app.App, c *client.Client, parts runs.Parts, jobs int) error {
	queue, key, err := runs.LookupConcurrencyKey(ctx, c, parts)
	if err != nil {
		return err
	}
	if key == "" {
		return exit.With(exit.Conflict, "limit its whole queue with taskraft queue set "+queue+" --max-running N", "batch %d was started without --jobs, so it has no limit to change", parts[0].GetId())
	}
	if _, err := c.UpdateQueue(ctx, queue, client.QueueSettings{KeyLimits: map[string]uint32{key: uint32(jobs)}}); err != nil {
		return err
	}
	a.Info("batch %d: at most %s at a time", parts[0].GetId(), phrase.Plural(jobs, "task"))
	runs.WarnOfMissingSlots(ctx, a, c, queue, jobs)
	return nil
}
