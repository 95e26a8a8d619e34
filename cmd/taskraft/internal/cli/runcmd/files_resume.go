package runcmd

import (
	"context"
	"slices"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/rpc/reason"
)

// The bulk retry that resumes a run skips the tasks that do not fit into their queue.
// fileRunSubmitter retries them one by one as the queue drains, before it submits anything new.

// takeUnretriedTasks moves the tasks that the bulk retry has skipped from group to f.unretried, and
// returns the other tasks. A task was skipped if it has not succeeded, and finished before the run
// was resumed.
func (f *fileRunSubmitter) takeUnretriedTasks(group []client.Ended) []client.Ended {
	return slices.DeleteFunc(group, func(e client.Ended) bool {
		skipped := e.Task != nil && client.Success(e.Task) != nil && !e.Task.GetFinishTime().AsTime().After(f.resumedAt)
		if skipped {
			f.unretried = append(f.unretried, e)
		}
		return skipped
	})
}

// retryNextUnretriedTask retries the first task in f.unretried, and starts waiting for it again. It
// returns false if it should be called again after a delay.
func (f *fileRunSubmitter) retryNextUnretriedTask(ctx context.Context, ids chan<- uint64) bool {
	// finish the call on Ctrl-C, so that the retry cannot arrive after the run's cancellation
	ctx, cancel := f.app.CallContext(context.WithoutCancel(ctx))
	defer cancel()
	switch _, err := f.client.Retry(ctx, f.unretried[0].ID); {
	case err == nil || exit.HasReason(err, reason.NotTerminal):
		ids <- f.unretried[0].ID
		f.unretried = f.unretried[1:]
	case isRetryable(err):
		return false
	default:
		f.stopped, f.stopErr = true, err
	}
	return true
}
