package runcmd

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Each token has its own idempotency keys, so a command line attaches only to a run that the same
// token has started. If another token has started the same commands, a new run starts, with a
// warning.
//
// Attaching would not be safe, because the other run may belong to another person. This invocation
// would take that person's output and let the masters discard it, and Ctrl-C would cancel their
// tasks.

// findUnfinishedDuplicateRun looks for an unfinished run with the same idempotency key as the new
// run, and stores it in r.sameKeyRun. It is used for a command without inputs. The result only
// leads to a warning, so errors are ignored.
func (r *runner) findUnfinishedDuplicateRun(ctx context.Context) {
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	for t, err := range r.earlierTasks(ctx) {
		// Stop at the first finished task, because a cron job can have thousands of finished runs.
		if err != nil || t.GetFinishTime() != nil {
			return
		}
		b, err := r.client.Batch(ctx, t.GetBatch())
		if err == nil && b.GetRequestId() == batchcmd.RunKeyPrefix+r.plan.digest {
			r.sameKeyRun = batchcmd.Parts{b}
			return
		}
	}
}

// warnOfOtherToken warns if another token has already started a run of the same commands. first is
// the batch that this invocation has just created. If the earlier run in r.sameKeyRun has the same
// idempotency key, it must belong to another token, or the submit would have attached to it.
func (r *runner) warnOfOtherToken(ctx context.Context, first *taskraftv1.Batch, now time.Time) {
	if r.sameKeyRun == nil || r.isObsolete(r.sameKeyRun.Sum(), now) {
		return
	}
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	// Read the earlier batch again. If it belongs to this token, it may have given up its
	// idempotency key since it was found, because its outcome was reported or it was replaced.
	other, err := r.client.Batch(ctx, r.sameKeyRun[0].GetId())
	if err != nil || other.GetId() == first.GetId() || other.GetRequestId() != first.GetRequestId() {
		return
	}
	state := "is unfinished"
	if r.sameKeyRun.Sum().GetState() == taskraftv1.BatchState_BATCH_FINISHED {
		state = "has not been collected"
	}
	r.app.Warn("batch %d has the same commands and %s, but another token started it, so batch %d runs them again\n"+
		"to keep only the first: taskraft batch cancel %[3]d; taskraft batch results %[1]d\n"+
		"to attach from any machine, use the same token on each", other.GetId(), state, first.GetId())
}
