package batchcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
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

// FormatBatchID returns a batch's id as text.
func FormatBatchID(b *taskraftv1.Batch) string { return strconv.FormatUint(b.GetId(), 10) }

func newBatchList(a *app.App) *show.List[*taskraftv1.Batch] {
	now := time.Now()
	type B = *taskraftv1.Batch
	counterColumn := func(head string, drop, tint int, get func(B) uint64) show.Column[B] {
		return show.Column[B]{
			Head: head, Right: true, Drop: drop, Cell: func(b B) string { return strconv.FormatUint(get(b), 10) },
			Tint: func(b B) int { return min(int(get(b)), 1) * tint },
		}
	}
	return show.NewList(a.Printer(), "batches", FormatBatchID, []show.Column[B]{
		{Head: "ID", Right: true, Cell: FormatBatchID},
		{Head: "NAME", Cell: B.GetName},
		{Head: "STATE", Cell: batchState},
		counterColumn("TASKS", 0, 0, B.GetTotal), app.Wide(counterColumn("SCHEDULED", 0, 0, B.GetScheduled)), app.Wide(counterColumn("READY", 0, 0, B.GetReady)),
		counterColumn("RUNNING", 1, show.Yellow, B.GetRunning), app.Wide(counterColumn("STOPPING", 0, 0, B.GetStopping)),
		counterColumn("SUCCEEDED", 0, show.Green, B.GetSucceeded), counterColumn("DEAD", 0, show.Red, B.GetDead),
		counterColumn("CANCELLED", 3, 0, B.GetCancelled),
		{Head: "AGE", Right: true, Drop: 2, Cell: func(b B) string { return phrase.Since(now, b.GetSubmitTime()) }},
		{Head: "REASON", Cell: B.GetReason},
	})
}

// batchState returns the name of a batch's state without the BATCH_ prefix.
func batchState(b *taskraftv1.Batch) string { return b.GetState().String()[len("BATCH_"):] }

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
			return withParts(ctx, a, ids[0], func(_ context.Context, _ *client.Client, parts Parts) error {
				return PrintBatch(a, parts.Sum())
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

// PrintBatch prints a batch in the format of -o.
func PrintBatch(a *app.App, b *taskraftv1.Batch) error {
	return a.Printer().PrintObject(b, FormatBatchID(b), func(w io.Writer) error {
		tasks := ""
		// The run consists of several batches, so its task ids need not be contiguous.
		if hasParts(b) {
			tasks = fmt.Sprintf("%d in all parts, from id %d", b.GetTotal(), b.GetFirstTask())
		} else if b.GetFirstTask() != 0 {
			tasks = fmt.Sprintf("%d, ids %d to %d", b.GetTotal(), b.GetFirstTask(), b.GetFirstTask()+b.GetTotal()-1)
		}
		count := func(n uint64) string { return strconv.FormatUint(n, 10) }
		return show.Fields(w,
			"batch", FormatBatchID(b),
			"name", show.Clean(b.GetName()),
			"state", batchState(b),
			"request id", show.Clean(b.GetRequestId()),
			"tasks", tasks,
			"scheduled", count(b.GetScheduled()), "ready", count(b.GetReady()), "running", count(b.GetRunning()), "stopping", phrase.NonZero(b.GetStopping()),
			"succeeded", count(b.GetSucceeded()), "dead", count(b.GetDead()), "cancelled", count(b.GetCancelled()),
			"submitted", phrase.Timestamp(b.GetSubmitTime()), "cancelled at", phrase.Timestamp(b.GetCancelTime()), "reason", show.Clean(b.GetReason()),
			"finished", phrase.Timestamp(b.GetFinishTime()),
		)
	})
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
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error { return WaitBatch(ctx, a, c, ids[0]) })
		},
	})
}

// WaitBatch waits for a batch to finish, and prints its counters. If the batch is the first of a
// `taskraft run` with several batches, it covers all of them. The returned error carries the
// batch's exit code.
func WaitBatch(ctx context.Context, a *app.App, c *client.Client, id uint64) error {
	first, err := c.Batch(ctx, id) // no call timeout: like the wait itself, this call must outlast an outage
	var parts Parts
	if err == nil {
		parts, err = LoadParts(ctx, a, c, first)
	}
	if err != nil {
		return batchWaitFailure(ctx, err, id)
	}
	_, stop := showProgress(ctx, a, c, closedFeed(parts), !a.Printer().IsHumanReadable(), nil)
	defer stop()
	for i, b := range parts {
		if parts[i], err = c.WaitBatch(ctx, b.GetId()); err != nil {
			return batchWaitFailure(ctx, err, id)
		}
	}
	stop()
	ResetJobs(ctx, a, c, parts)
	all := parts.Sum()
	if err := PrintBatch(a, all); err != nil {
		return err
	}
	if a.Printer().IsHumanReadable() {
		listFailures(a, sampleDeadTasks(ctx, a, c, parts), all.GetDead())
	}
	return cmp.Or(batchFailure(all), parts.checkComplete())
}

// sampleDeadTasks returns up to maxListedFailures DEAD tasks for a summary, or none if the caller
// is not allowed to list them.
func sampleDeadTasks(ctx context.Context, a *app.App, c *client.Client, parts Parts) (dead []*taskraftv1.Task) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	for _, b := range parts {
		if b.GetDead() > 0 && len(dead) < maxListedFailures {
			page, _, _ := c.ListPage(ctx, client.TaskFilter{Batch: b.GetId(), States: []string{"DEAD"}}.String(), maxListedFailures-len(dead), "")
			dead = append(dead, page...)
		}
	}
	return dead
}

// batchWaitFailure converts the error of an interrupted or timed-out wait into a failure that
// suggests how to resume waiting. It returns other errors unchanged.
func batchWaitFailure(ctx context.Context, err error, id uint64) error {
	try := fmt.Sprintf("taskraft batch wait %d", id)
	switch {
	case ctx.Err() == nil:
		return err
	case errors.Is(context.Cause(ctx), app.ErrInterrupted):
		return &exit.Failure{Code: exit.Interrupted, Err: fmt.Errorf("stopped waiting: batch %d continues", id), Try: try}
	case errors.Is(ctx.Err(), context.DeadlineExceeded) && !errors.Is(err, client.ErrNoLeader):
		return &exit.Failure{Code: exit.Deadline, Err: fmt.Errorf("timed out waiting for batch %d", id), Try: try}
	}
	return err
}

// batchFailure returns an error with the batch's exit code if any task is DEAD or CANCELLED, and
// otherwise nil.
func batchFailure(b *taskraftv1.Batch) error {
	switch {
	case b.GetDead() > 0:
		return exit.With(exit.Dead, fmt.Sprintf("taskraft dead groups\ntaskraft batch retry %d", b.GetId()), "batch %d: %d of %s DEAD", b.GetId(), b.GetDead(), phrase.Plural(int(b.GetTotal()), "task"))
	case b.GetCancelled() > 0:
		return exit.With(exit.Cancelled, "", "batch %d: %d of %s CANCELLED", b.GetId(), b.GetCancelled(), phrase.Plural(int(b.GetTotal()), "task"))
	}
	return nil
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
					cancelledInLaterParts, err = CancelParts(ctx, a, c, parts[1:], cancelReason)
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
				ResetJobs(ctx, a, c, parts)
				return PrintBatch(a, parts.Sum())
			})
		},
	})
}
