package runcmd

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Each token has its own idempotency keys, so a command line attaches only to a run of the same
// token. Attaching to another token's run would not be safe. It may belong to another person, whose
// output this invocation would collect and release, and whose tasks Ctrl-C would cancel. A new run
// therefore starts, with a warning.

// findUnfinishedDuplicateRun sets r.sameKeyRun for a command without inputs. The result is used
// only for a warning, so errors are ignored.
func (r *runner) findUnfinishedDuplicateRun(ctx context.Context) {
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	for t, err := range r.earlierTasks(ctx) {
		if err != nil || t.GetFinishTime() != nil { // a cron job can have thousands of finished runs
			return
		}
		b, err := r.client.Batch(ctx, t.GetBatch())
		if err == nil && b.GetRequestId() == batchcmd.RunKeyPrefix+r.plan.digest {
			r.sameKeyRun = batchcmd.Parts{b}
			return
		}
	}
}

// warnOfOtherToken warns if first, the batch that the submit has just created, has the same
// idempotency key as r.sameKeyRun. That means that another token started r.sameKeyRun.
func (r *runner) warnOfOtherToken(ctx context.Context, first *taskraftv1.Batch, now time.Time) {
	if r.sameKeyRun == nil || r.isObsolete(r.sameKeyRun.Sum(), now) {
		return
	}
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	// Read the batch again. If it is this token's own run, it may have been collected or replaced
	// since it was found, which released its key.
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
