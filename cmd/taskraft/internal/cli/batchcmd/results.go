package batchcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// withParts connects to the cluster, and calls f with the batch that has the given id. If that is
// the first batch of a run, f also gets the run's other batches.
func withParts(ctx context.Context, a *app.App, id uint64, f func(context.Context, *client.Client, runs.Parts) error) error {
	return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		parts, err := findParts(ctx, a, c, id)
		if err != nil {
			return err
		}
		return f(ctx, c, parts)
	})
}

func batchResultsCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var waitLimit time.Duration
	flags := runs.CollectFlags{Ordered: true}
	return a.Command(app.Spec{
		Use: "results ID [flags]", Short: "Print the output or result of each task, waiting if necessary",
		Long: `Print the output of each command, or the result of each handler, in the order of the tasks, as
taskraft run --keep-order does. With -o json or jsonl, each task is an object with its input, state,
exit code, worker, run time and output. Ctrl-C leaves the batch running.

The exit code is 0 if all tasks SUCCEEDED and all output was printed, 3 if any task is DEAD,
otherwise 4 if any is CANCELLED, and 1 if output is missing.`,
		Example: "  taskraft batch results 7 > all.txt\n  taskraft batch results 7 --results out/\n  taskraft batch results 7 -o jsonl | jq -r 'select(.state == \"DEAD\") | .input'",
		Rows:    slices.Concat(flags.Rows(), settings.Table{app.WaitRow(&waitLimit), a.RawRow()}, a.DataRows()),
		Args:    batchIDArg(&ids, "batch results"),
		Run: func(ctx context.Context, _ []string) error {
			ctx, cancel := app.WithWaitLimit(ctx, waitLimit)
			defer cancel()
			return withParts(ctx, a, ids[0], func(ctx context.Context, c *client.Client, parts runs.Parts) error {
				if err := errors.Join(checkCommitted(parts), parts.CheckComplete(), runs.PrepareResultsDir(flags, parts.Sum().GetTotal())); err != nil {
					return err
				}
				hasReturnFiles := mayHaveUncollectedFiles(ctx, a, c, parts[0])
				if hasReturnFiles {
					a.Warn("batch %d returns files: run its taskraft run command again, with --resume and without --detach, to collect them", ids[0])
				}
				reported, err := runs.Collect(ctx, a, c, parts, flags)
				if !reported {
					return runs.BatchWaitFailure(ctx, err, ids[0])
				}
				// Free the idempotency key of a run whose results were printed, unless it was
				// cancelled and can still be resumed. That needs the permission to submit, so a
				// permission error is ignored.
				if all := parts.Sum(); !hasReturnFiles && strings.HasPrefix(all.GetRequestId(), runs.RunKeyPrefix) && (err == nil || !runs.WasCancelled(all)) {
					if closeErr := runs.CloseRun(ctx, a, c, parts, err == nil && runs.HasFiles(all)); !errors.Is(closeErr, client.ErrNotAllowed) {
						return errors.Join(err, closeErr)
					}
				}
				return err
			})
		},
	})
}

// mayHaveUncollectedFiles reports whether a run may have --return files that its `taskraft run`
// command has not fetched yet.
func mayHaveUncollectedFiles(ctx context.Context, a *app.App, c *client.Client, first *taskraftv1.Batch) bool {
	if !runs.HasFiles(first) || (first.GetRequestId() == "" && !first.GetHoldsResults()) {
		return false
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	t, _ := c.Get(ctx, first.GetFirstTask()) // if the payload cannot be read, assume that there are such files
	p, err := cmdpayload.Parse(t.GetSpec().GetPayload())
	return err != nil || len(p.Return) > 0
}

// checkCommitted returns an error if the batch is still being uploaded.
func checkCommitted(parts runs.Parts) error {
	if b := parts[0]; b.GetSubmitTime() == nil {
		return exit.With(exit.Conflict, "", "batch %d is still being uploaded, and has no tasks yet", b.GetId())
	}
	return nil
}

func batchLogsCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var failed, follow bool
	rows := settings.Table{
		{Flag: "failed", Value: settings.Switch(&failed), Doc: "only the tasks that are DEAD"},
		{Flag: "follow", Short: "f", Value: settings.Switch(&follow), Doc: "stream whole lines until the batch finishes, then exit with its status"},
		a.RawRow(),
	}
	return a.Command(app.Spec{
		Use: "logs ID [flags]", Short: "Show the output of a batch's tasks so far",
		Long: `Show the output of each task's last attempt. Each line begins with the task's input, or its id if
it has none. Only -f waits for more, and Ctrl-C then leaves the batch running.`,
		Example: "  taskraft batch logs 7\n  taskraft batch logs 7 --failed",
		Rows:    slices.Concat(rows, a.Config.ClientRows()),
		Args:    batchIDArg(&ids, "batch logs"),
		Run: func(ctx context.Context, _ []string) error {
			states := []string{"RUNNING", "STOPPING", "SUCCEEDED", "DEAD", "CANCELLED"}
			if failed && follow {
				return exit.With(exit.Usage, "choose one", "--follow is given together with --failed")
			} else if failed {
				states = []string{"DEAD"}
			}
			return withParts(ctx, a, ids[0], func(ctx context.Context, c *client.Client, parts runs.Parts) error {
				if !follow {
					return runs.ShowBatchLogs(ctx, a, c, parts, states)
				}
				if err := checkCommitted(parts); err != nil {
					return err
				}
				_, err := runs.Collect(ctx, a, c, parts, runs.CollectFlags{Tag: true, Quiet: true, Live: true, Logs: true})
				return runs.BatchWaitFailure(ctx, err, ids[0])
			})
		},
	})
}

func batchRetryCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var wait bool
	var o client.RetryOptions
	rows := settings.Table{
		{Flag: "wait", Value: settings.Switch(&wait), Doc: "then wait for the batch, as taskraft batch wait does"},
		{Flag: "timeout", Arg: "DURATION", Value: settings.Duration(&o.Changes.Timeout, time.Millisecond, runs.RunTimeout), Doc: "new timeout for each attempt", Example: "2h"},
	}
	return a.Command(app.Spec{
		Use: "retry ID [flags]", Short: "Run a batch's failed and cancelled tasks again",
		Long:    "Retry the DEAD and CANCELLED tasks of a batch. Tasks that have succeeded keep their results.",
		Example: "  taskraft batch retry 7 && taskraft batch results 7",
		Rows:    slices.Concat(rows, a.DataRows()),
		Args:    batchIDArg(&ids, "batch retry"),
		Run: func(ctx context.Context, _ []string) error {
			return withParts(ctx, a, ids[0], func(ctx context.Context, c *client.Client, parts runs.Parts) error {
				all := parts.Sum()
				count, err := runs.RetryParts(ctx, a, c, parts, o)
				if err != nil {
					return err
				}
				a.Info("batch %d: %s retried", ids[0], phrase.Plural(int(count), "task"))
				if failed := all.GetDead() + all.GetCancelled(); count == 0 && failed > 0 {
					return exit.With(exit.Conflict, fmt.Sprintf("taskraft task list --batch %d", ids[0]), "none of %s could be retried: they are archived, and need task retry ID, or their records were removed", phrase.Plural(int(failed), "task"))
				}
				if wait {
					return runs.WaitBatch(ctx, a, c, ids[0])
				}
				if !a.Printer().IsHumanReadable() {
					return runs.PrintBatch(a, parts.Sum())
				}
				a.PrintHint("taskraft batch results {arg}", runs.FormatBatchID(all))
				return nil
			})
		},
	})
}
