package runcmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Once a run's outcome has been reported to the user, the run releases its idempotency key, so the
// same command line starts a new run. --resume finds the earlier run by its marks instead.

// continueOrReplaceEarlierRun handles an earlier run of the same command line that has given up its
// idempotency key, because its outcome was reported. If this invocation should continue that run
// instead of starting a new one, it stores the run in r.continuedRun.
func (r *runner) continueOrReplaceEarlierRun(ctx context.Context, earlier runs.Parts, now time.Time) error {
	all := earlier.Sum()
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	// Skip this run without further calls, because a newer run has already repeated it. A cron job
	// can have thousands of such runs.
	if finished && r.sawIdenticalRun && runs.IsPartlyDone(all) {
		return nil
	}
	labels := runs.FirstTaskSpec(ctx, r.app, r.client, all).GetLabels()
	digest := runs.ParseMarks(labels, all.GetName()).Digest
	sameCommands := digest == r.plan.digestLabel()
	r.sawIdenticalRun = r.sawIdenticalRun || (sameCommands && runs.IsPartlyDone(all))
	if finished {
		if digest == "" || (!sameCommands && !r.flags.resumes()) {
			return nil
		}
		if resumable, err := r.isResumable(ctx, earlier, now); err != nil || !resumable {
			return err
		}
	}
	switch {
	case sameCommands && r.shouldResume(ctx, all):
		r.continuedRun = earlier
		return nil
	case sameCommands && finished:
		return r.startOver(ctx, earlier)
	}
	return r.checkOverlap(ctx, earlier, now)
}

// isResumable reports whether a finished run without an idempotency key has work or output left,
// and no later run has repeated it.
func (r *runner) isResumable(ctx context.Context, earlier runs.Parts, now time.Time) (bool, error) {
	all := earlier.Sum()
	if hasExpired(all, now) || all.GetReason() == reasonOutputClosed || all.GetReason() == reasonStartedAgain {
		return false, nil
	}
	// A run without failures can be resumed only to print its output. That applies if it was
	// resumed before, and then succeeded while no client was attached.
	partlyDone := runs.IsPartlyDone(all)
	if !partlyDone && !(all.GetHoldsResults() && (r.flags.resumes() || r.canPrompt())) {
		return false, nil
	}
	for t, err := range r.listRunTasks(ctx, earlier, "SUCCEEDED") {
		if err != nil {
			return false, err
		}
		if partlyDone || t.GetGeneration() > 1 {
			return r.isLatest(ctx, earlier, t)
		}
	}
	return false, nil
}

// isLatest reports whether no later run of the same command line has repeated the input of t, which
// is a task of the run earlier.
func (r *runner) isLatest(ctx context.Context, earlier runs.Parts, t *taskraftv1.Task) (bool, error) {
	for other, err := range r.listLineTasks(ctx) { // newest first
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(earlier, func(b *taskraftv1.Batch) bool { return b.GetId() == other.GetBatch() }) {
			return true, nil
		}
		if other.GetSpec().GetLabels()[runs.InputLabel] == t.GetSpec().GetLabels()[runs.InputLabel] {
			break
		}
	}
	return false, nil
}

// canPrompt reports whether a user at a terminal can choose between resuming and starting over, and
// has not already chosen with a flag or variable.
func (r *runner) canPrompt() bool {
	chosen := r.flags.again || r.flags.detach || r.flags.resumeRow.Origin().Kind != "default"
	return !chosen && app.IsTerminal(r.app.In) && app.IsTerminal(r.app.Err)
}

// shouldResume reports whether to continue a run whose outcome has been reported. If it can, it
// asks the user, and stores the answer in r.flags.resume.
func (r *runner) shouldResume(ctx context.Context, all *taskraftv1.Batch) bool {
	if r.flags.resume || !r.canPrompt() {
		return r.flags.resumes()
	}
	question := fmt.Sprintf("In batch %d from %s, %d of %s succeeded. Run only the rest (--resume), instead of all inputs?",
		all.GetId(), submitTime(all), all.GetSucceeded(), phrase.Plural(r.plan.total, "task"))
	if all.GetSucceeded() == uint64(r.plan.total) {
		question = fmt.Sprintf("Batch %d from %s has succeeded after a retry. Collect its output (--resume), instead of running all inputs?", all.GetId(), submitTime(all))
	}
	answer := make(chan bool, 1)
	go func() { answer <- r.app.Confirm(question) }() // after Ctrl-C, this read stays blocked until the process exits
	select {
	case r.flags.resume = <-answer:
	case <-ctx.Done():
	}
	return r.flags.resume
}

// findBatchInContinuedRun returns the existing batch of r.continuedRun that takes the place of the
// next batch to submit, or nil if there is none. Any batch but the first is found by its
// idempotency key.
func (r *runner) findBatchInContinuedRun(key string) *taskraftv1.Batch {
	for _, b := range r.continuedRun {
		if len(r.batches) == 0 || b.GetRequestId() == key {
			return b
		}
	}
	return nil
}

func submitTime(b *taskraftv1.Batch) string {
	return b.GetSubmitTime().AsTime().Local().Format(time.DateTime)
}
