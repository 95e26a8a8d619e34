package batchcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Command returns `taskraft batch`.
func Command(a *app.App) *cobra.Command {
	return a.Group("batch", "List, wait for, collect, retry and cancel batches",
		batchListCommand(a), batchGetCommand(a), batchWaitCommand(a), batchResultsCommand(a), batchLogsCommand(a), batchSetCommand(a), batchRetryCommand(a), batchCancelCommand(a))
}

func newBatchList(a *app.App) *show.List[*taskraftv1.Batch] {
	now := time.Now()
	type B = *taskraftv1.Batch
	counterColumn := func(head string, drop, tint int, get func(B) uint64) show.Column[B] {
		return show.Column[B]{
			Head: head, Right: true, Drop: drop, Cell: func(b B) string { return strconv.FormatUint(get(b), 10) },
			Tint: func(b B) int { return min(int(get(b)), 1) * tint },
		}
	}
	return show.NewList(a.Printer(), "batches", runs.FormatBatchID, []show.Column[B]{
		{Head: "ID", Right: true, Cell: runs.FormatBatchID},
		{Head: "NAME", Cell: B.GetName},
		{Head: "STATE", Cell: runs.BatchState},
		counterColumn("TASKS", 0, 0, B.GetTotal), app.Wide(counterColumn("SCHEDULED", 0, 0, B.GetScheduled)), app.Wide(counterColumn("READY", 0, 0, B.GetReady)),
		counterColumn("RUNNING", 1, show.Yellow, B.GetRunning), app.Wide(counterColumn("STOPPING", 0, 0, B.GetStopping)),
		counterColumn("SUCCEEDED", 0, show.Green, B.GetSucceeded), counterColumn("DEAD", 0, show.Red, B.GetDead),
		counterColumn("CANCELLED", 3, 0, B.GetCancelled),
		{Head: "AGE", Right: true, Drop: 2, Cell: func(b B) string { return phrase.Since(now, b.GetSubmitTime()) }},
		{Head: "REASON", Cell: B.GetReason},
	})
}

func batchListCommand(a *app.App) *cobra.Command {
	var limit int
	rows := settings.Table{{Flag: "limit", Arg: "N", Default: "100", Value: settings.Int(&limit, 0, 1<<40, nil), Doc: "maximum number of batches to list; 0 for all"}}
	return a.Command(app.Spec{
		Use: "list [flags]", Short: "List batches with their counters, newest first", Rows: slices.Concat(rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithReadCall(ctx, func(ctx context.Context, c *client.Client) error {
				return app.PrintLimited(a, newBatchList(a), c.Batches(ctx), limit, "no batches: create one with taskraft submit --batch NAME")
			})
		},
	})
}

func batchGetCommand(a *app.App) *cobra.Command {
	var ids []uint64
	return a.Command(app.Spec{
		Use: "get ID [flags]", Short: "Show a batch's progress", Rows: a.DataRows(),
		Example: "  taskraft batch get 7\n  taskraft batch get 7 -o json | jq .succeeded",
		Args:    batchIDArg(&ids, "batch get"),
		Run: func(ctx context.Context, _ []string) error {
			return withParts(ctx, a, ids[0], func(_ context.Context, _ *client.Client, parts runs.Parts) error {
				return runs.PrintBatch(a, parts.Sum())
			})
		},
	})
}

// batchIDArg returns an argument check that accepts exactly one batch id, and stores it in ids.
func batchIDArg(ids *[]uint64, verb string) func(*cobra.Command, []string) []settings.Problem {
	return func(_ *cobra.Command, args []string) []settings.Problem {
		if len(args) == 0 {
			return app.MissingArg("ID", "taskraft "+verb+" 7")
		}
		if len(args) > 1 {
			return []settings.Problem{{Where: "argument ID", Problem: "too many", Got: fmt.Sprintf("%q", args[1:]), Want: "one id", Do: "remove the extra arguments"}}
		}
		var problems []settings.Problem
		*ids, problems = app.ParseIDs(args)
		for i := range problems {
			problems[i].Problem, problems[i].Do = "not a batch id", "see taskraft batch list"
		}
		return problems
	}
}

func batchWaitCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var waitLimit time.Duration
	rows := settings.Table{app.WaitRow(&waitLimit)}
	return a.Command(app.Spec{
		Use: "wait ID [flags]", Short: "Wait for all tasks of a batch to finish",
		Long: `Wait for all tasks of a batch to finish, then show its counters. The exit code is 0 if all
tasks SUCCEEDED, 3 if any is DEAD, and otherwise 4 if any is CANCELLED.`,
		Example: "  taskraft batch wait 7 --for 10m && echo done",
		Rows:    slices.Concat(rows, a.DataRows()),
		Args:    batchIDArg(&ids, "batch wait"),
		Run: func(ctx context.Context, _ []string) error {
			ctx, cancel := app.WithWaitLimit(ctx, waitLimit)
			defer cancel()
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return runs.WaitBatch(ctx, a, c, ids[0]) })
		},
	})
}

func batchCancelCommand(a *app.App) *cobra.Command {
	var ids []uint64
	var cancelReason string
	rows := settings.Table{{Flag: "reason", Arg: "TEXT", Whole: true, Value: settings.Text(&cancelReason, nil), Doc: "reason to record on the tasks"}}
	return a.Command(app.Spec{
		Use: "cancel ID [flags]", Short: "Cancel a batch's unfinished tasks, including running ones",
		Example: "  taskraft batch cancel 7 --reason 'wrong input'",
		Rows:    slices.Concat(rows, a.DataRows()),
		Args:    batchIDArg(&ids, "batch cancel"),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				var cancelledInLaterParts uint64
				parts, err := findParts(ctx, a, c, ids[0])
				if err == nil {
					cancelledInLaterParts, err = runs.CancelParts(ctx, a, c, parts[1:], cancelReason)
				}
				if err != nil && !errors.Is(err, client.ErrNotAllowed) { // CancelBatch below reports the missing role
					return err
				}
				callCtx, cancel := a.CallContext(ctx)
				defer cancel()
				outcome, count, err := c.CancelBatch(callCtx, ids[0], cancelReason)
				switch {
				case err != nil:
					return err
				case outcome == taskraftv1.Outcome_ALREADY_TERMINAL && cancelledInLaterParts == 0:
					return exit.With(exit.Conflict, fmt.Sprintf("taskraft batch get %d", ids[0]), "batch %d has already finished", ids[0])
				}
				a.Info("batch %d: %s cancelled; running tasks are being stopped", ids[0], phrase.Plural(int(count+cancelledInLaterParts), "task"))
				parts, err = findParts(ctx, a, c, ids[0])
				if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == reason.BatchNotFound {
					return nil // the batch was not committed yet, so cancelling it has deleted it
				}
				if err != nil {
					return err
				}
				runs.ResetJobs(ctx, a, c, parts)
				return runs.PrintBatch(a, parts.Sum())
			})
		},
	})
}

// findParts returns the batch with the given id. If that is the first batch of a run, the run's
// other batches follow it.
func findParts(ctx context.Context, a *app.App, c *client.Client, id uint64) (runs.Parts, error) {
	callCtx, cancel := a.CallContext(ctx)
	defer cancel()
	first, err := c.Batch(callCtx, id)
	if err != nil {
		return nil, err
	}
	return runs.LoadParts(ctx, a, c, first)
}
