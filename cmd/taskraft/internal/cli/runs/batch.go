package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// FormatBatchID returns a batch's id as text.
func FormatBatchID(b *taskraftv1.Batch) string { return strconv.FormatUint(b.GetId(), 10) }

// BatchState returns the name of a batch's state without the BATCH_ prefix.
func BatchState(b *taskraftv1.Batch) string { return b.GetState().String()[len("BATCH_"):] }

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
			"state", BatchState(b),
			"request id", show.Clean(b.GetRequestId()),
			"tasks", tasks,
			"scheduled", count(b.GetScheduled()), "ready", count(b.GetReady()), "running", count(b.GetRunning()), "stopping", phrase.NonZero(b.GetStopping()),
			"succeeded", count(b.GetSucceeded()), "dead", count(b.GetDead()), "cancelled", count(b.GetCancelled()),
			"submitted", phrase.Timestamp(b.GetSubmitTime()), "cancelled at", phrase.Timestamp(b.GetCancelTime()), "reason", show.Clean(b.GetReason()),
			"finished", phrase.Timestamp(b.GetFinishTime()),
		)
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
		return BatchWaitFailure(ctx, err, id)
	}
	_, stop := showProgress(ctx, a, c, closedFeed(parts), !a.Printer().IsHumanReadable(), nil)
	defer stop()
	for i, b := range parts {
		if parts[i], err = c.WaitBatch(ctx, b.GetId()); err != nil {
			return BatchWaitFailure(ctx, err, id)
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
	return cmp.Or(batchFailure(all), parts.CheckComplete())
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

// BatchWaitFailure converts the error of an interrupted or timed-out wait into a failure that
// suggests how to resume waiting. It returns other errors unchanged.
func BatchWaitFailure(ctx context.Context, err error, id uint64) error {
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
