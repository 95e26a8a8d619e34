package runcmd

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/reason"
)

// The bulk retry that resumes a run skips the tasks for which their queue has no room. The feeder retries them as the
// queue drains, before it submits anything new.

// setAsideSkipped returns a group without the tasks that have not run again since the run was resumed.
func (f *feeder) setAsideSkipped(group []client.Ended) []client.Ended {
	return slices.DeleteFunc(group, func(e client.Ended) bool {
		skipped := e.Task != nil && client.Success(e.Task) != nil && !e.Task.GetFinishTime().AsTime().After(f.resumedAt)
		if skipped {
			f.skipped = append(f.skipped, e)
		}
		return skipped
	})
}

// retrySkipped retries one such task, and watches it again. Its result is like that of addPart.
func (f *feeder) retrySkipped(ctx context.Context, ids chan<- uint64) bool {
	ctx, cancel := f.app.CallContext(context.WithoutCancel(ctx)) // it must not overtake the cancellation of Ctrl-C
	defer cancel()
	switch _, err := f.client.Retry(ctx, f.skipped[0].ID); {
	case err == nil || exit.HasReason(err, reason.NotTerminal):
		ids <- f.skipped[0].ID
		f.skipped = f.skipped[1:]
	case isRetryable(err):
		return false
	default:
		f.stopped, f.stopErr = true, err
	}
	return true
}
