package runcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Each token has its own idempotency keys, so a command line attaches only to a run that the same
// token has started. If another token has started the same commands, nothing starts.
//
// Attaching would not be safe, because the other run may belong to another person. This invocation
// would take that person's output and let the masters discard it, and Ctrl-C would cancel their
// tasks.

// findUnfinishedDuplicateRun looks for an unfinished run with the same idempotency key as the new
// run, and stores it in r.sameKeyRun. It is used for a command without inputs. Errors are ignored,
// because such a command needs no permission to list tasks.
func (r *runner) findUnfinishedDuplicateRun(ctx context.Context) {
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	for t, err := range r.earlierTasks(ctx) {
		// Stop at the first finished task, because a cron job can have thousands of finished runs.
		if err != nil || t.GetFinishTime() != nil {
			return
		}
		b, err := r.client.Batch(ctx, t.GetBatch())
		if err == nil && b.GetRequestId() == runs.RunKeyPrefix+r.plan.digest {
			r.sameKeyRun = runs.Parts{b}
			return
		}
	}
}

// checkOtherToken rejects the new run if it would repeat the work of r.sameKeyRun, because that run
// belongs to another token. With --again, it cancels that run instead.
func (r *runner) checkOtherToken(ctx context.Context, now time.Time) error {
	if r.sameKeyRun == nil {
		return nil
	}
	all := r.sameKeyRun.Sum()
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	isOver := (finished && all.GetSucceeded() == 0) || (r.failedButHoldsIdempotencyKey(ctx, all) && !r.flags.resumes())
	if isOver || r.isObsolete(all, now) {
		return nil
	}
	if own, err := r.findOwnRun(ctx); err != nil || own == all.GetId() {
		return err
	}
	// Read the earlier batch again. If it belongs to this token, it may have given up its
	// idempotency key since it was found, because its outcome was reported or it was replaced.
	other, err := r.client.Batch(ctx, all.GetId())
	if err != nil || other.GetRequestId() == "" {
		return err
	}
	if r.flags.again {
		return r.cancelAndReleaseRun(ctx, r.sameKeyRun)
	}
	state, verb := "is unfinished", "results"
	if finished && runs.IsPartlyDone(all) {
		verb = "retry"
	} else if finished {
		state = "has not been collected"
	}
	return exit.With(exit.Conflict, fmt.Sprintf("taskraft batch %s %d\nadd --again to start over, or --name NAME to start a separate run", verb, all.GetId()),
		"nothing was started: batch %d, which another token started, has the same commands and %s", all.GetId(), state)
}

// findOwnRun returns the batch that has the new run's idempotency key for the caller's token, or 0.
// A batch does not show its token, so this submits an empty batch with the key, which starts nothing.
func (r *runner) findOwnRun(ctx context.Context) (uint64, error) {
	ctx, cancel := r.app.CallContext(context.WithoutCancel(ctx))
	defer cancel()
	receipt, err := r.client.SubmitBatch(ctx, client.Batch{Name: "check for an earlier run", RequestID: runs.RunKeyPrefix + r.plan.digest})
	if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == reason.RequestIDConflict {
		return strconv.ParseUint(e.Metadata["batch"], 10, 64)
	} else if err != nil {
		return 0, err
	}
	return 0, r.client.ReleaseBatches(ctx, []uint64{receipt.ID}, nil)
}
