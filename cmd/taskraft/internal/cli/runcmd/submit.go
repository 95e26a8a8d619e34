package runcmd

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The idempotency key of a run's first batch is the digest of the run's commands and options.
// Submitting the same run again therefore finds that batch, and attaches to the run. The key is
// freed once the run's outcome has been reported (see runs.CloseRun).
//
// The keys of the other batches are derived from the id of the first. They therefore belong to this
// run only, and a client that is still attaching cannot create those batches twice.

const (
	// runResultRetention is how long the masters keep the results of a finished run that no client
	// has fetched.
	runResultRetention = 7 * 24 * time.Hour
	maxBatchNameBytes  = 128
)

// submit creates or finds the batches of the run. r.batches lists those that exist, even after an
// error.
func (r *runner) submit(ctx context.Context) error {
	r.plan.base.ContentType = cmdpayload.RunContentType
	startTime, err := r.checkCluster(ctx)
	r.checkedAt = time.Now()
	next := r.submitPart
	if err == nil && r.fileSubmitter != nil {
		next, err = r.fileSubmitter.submitBatchBeforeWaiting, r.fileSubmitter.readLimits(ctx)
	}
	if err == nil {
		err = r.checkEarlierRuns(ctx, startTime)
	}
	if err == nil {
		err = r.checkOtherToken(ctx, startTime)
	}
	if err != nil {
		return err
	}
	statusLine := r.app.StatusLine()
	defer statusLine.Clear()
	for r.submittedCount() < r.plan.total && ctx.Err() == nil {
		b, origin, err := next(ctx)
		if err != nil {
			return err
		} else if b == nil {
			break
		}
		if len(r.batches) == 0 && origin != partCreated {
			// Only a batch from before this invocation may be replaced. A newer one may have been
			// created by this invocation, and found again after a lost response.
			if b.GetSubmitTime().AsTime().Before(startTime) {
				if dropped, err := r.startOverIfNeeded(ctx, b, startTime); err != nil {
					return err
				} else if dropped {
					r.rewind()
					continue
				}
			}
			r.attached = true
			if r.hasDifferentOptions(ctx, b, origin) {
				r.app.Warn("batch %d keeps the options that it was started with, such as --timeout; taskraft batch set %[1]d --jobs N changes its limit, and --again starts over", b.GetId())
			}
		}
		r.batches = append(r.batches, b)
		if origin != partCreated {
			r.existingParts = len(r.batches)
		}
		if len(r.plan.partSizes) > 1 && !r.flags.collect.Quiet {
			statusLine.Set(fmt.Sprintf("submitted %d of %d tasks", r.batches.Sum().GetTotal(), r.plan.total))
		}
	}
	if r.attached && ctx.Err() == nil {
		return r.attachOrResume(ctx)
	}
	return ctx.Err()
}

// hasDifferentOptions reports whether an existing run has different task options than this
// invocation specifies.
func (r *runner) hasDifferentOptions(ctx context.Context, first *taskraftv1.Batch, origin partOrigin) bool {
	if origin != partHadDifferentOptions && r.continuedRun == nil {
		return false
	}
	old := runs.FirstTaskSpec(ctx, r.app, r.client, first)
	wanted := r.plan.base
	sameMarks := runs.ParseMarks(old.GetLabels(), first.GetName()) == runs.ParseMarks(wanted.Labels, r.plan.nameMarks)
	if r.continuedRun == nil && sameMarks {
		return true
	}
	// Compare the main options here, because the masters' answer is of no use. They have compared
	// nothing if this invocation continues a run without an idempotency key. Otherwise they have
	// seen different marks, which adding or removing --resume is enough to cause.
	return old.GetTimeout().AsDuration() != wanted.Timeout || int(old.GetMaxAttempts()) != wanted.MaxAttempts || old.GetConcurrencyKey() != wanted.ConcurrencyKey
}

// submittedCount returns the number of tasks in r.batches.
func (r *runner) submittedCount() (n int) {
	for _, b := range r.batches {
		n += int(b.GetTotal())
	}
	return n
}

// rewind restarts the submission at the run's first task.
func (r *runner) rewind() {
	r.plan.rewind()
	r.assignedKeys = nil
	if r.fileSubmitter != nil {
		r.fileSubmitter.pending = nil
	}
}

// checkCluster verifies that the token's permissions allow the run, and returns the masters' current time.
func (r *runner) checkCluster(ctx context.Context) (time.Time, error) {
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	if r.flags.collect.Drain { // --drain needs a permission that other runs do not need
		if _, err := r.client.CountLive(ctx, client.TaskFilter{Queue: r.plan.queue(), States: []string{"READY"}}.String()); errors.Is(err, client.ErrNotAllowed) {
			return time.Time{}, err
		}
	}
	return r.client.ForgetRequests(ctx)
}

// partOrigin tells whether a submit has created a batch or found an existing one.
type partOrigin int

const (
	partCreated partOrigin = iota
	partExisted
	partHadDifferentOptions
)

// submitPart creates or finds the next batch of a run without files.
func (r *runner) submitPart(ctx context.Context) (*taskraftv1.Batch, partOrigin, error) {
	index, suffix := len(r.batches), ""
	if n := len(r.plan.partSizes); n > 1 {
		suffix = fmt.Sprintf(runs.PartSuffix, index+1, n)
	}
	tasks, err := r.plan.readPart(r.plan.partSizes[index])
	if err != nil {
		return nil, 0, err
	}
	for i := 0; r.usesUniqueKeys && i < len(tasks); i++ {
		r.assignUniqueKey(&tasks[i])
	}
	return r.submitBatch(ctx, suffix, tasks)
}

// submitBatch creates or finds the next batch. It ignores the cancellation of ctx, so that an
// interrupt cannot leave a batch that the client does not know about.
func (r *runner) submitBatch(ctx context.Context, suffix string, tasks []client.Task) (b *taskraftv1.Batch, origin partOrigin, err error) {
	suffix = r.plan.nameMarks + suffix
	batch := client.Batch{Name: cmdline.Shorten(r.plan.name, maxBatchNameBytes-len(suffix)) + suffix, Tasks: tasks, RequestID: runs.RunKeyPrefix + r.plan.digest, KeepResults: runResultRetention}
	if index := len(r.batches); index > 0 {
		batch.RequestID = runs.PartKey(r.batches[0].GetId(), index+1)
	}
	if b := r.findBatchInContinuedRun(batch.RequestID); b != nil {
		return b, partExisted, nil
	}
	ctx, cancel := r.app.TransferContext(context.WithoutCancel(ctx), 128*len(batch.Tasks)+app.LargePayloadBytes(batch.Tasks))
	defer cancel()
	for {
		receipt, err := r.client.SubmitBatch(ctx, batch)
		id, origin := receipt.ID, partCreated
		if receipt.Existing {
			origin = partExisted
		}
		if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == reason.RequestIDConflict {
			id, _ = strconv.ParseUint(e.Metadata["batch"], 10, 64) // 0 if the error does not name the batch
			origin = partHadDifferentOptions
		}
		if id == 0 {
			return nil, 0, r.explainUniqueKeyConflict(ctx, err)
		}
		b, err = r.client.Batch(ctx, id)
		switch {
		case err != nil:
		// The upload of a batch with different options was interrupted. It has no tasks yet, so
		// replace it.
		case b.GetState() == taskraftv1.BatchState_BATCH_STAGING:
			_, _, err = r.client.CancelBatch(ctx, id, "replaced")
		case b.GetTotal() == 0: // an invocation was killed during findOwnRun
			err = r.client.ReleaseBatches(ctx, []uint64{id}, nil)
		default:
			return b, origin, nil
		}
		if err != nil {
			return nil, 0, err
		}
	}
}

// startOverIfNeeded cancels an earlier run of the same commands if a new run should start instead,
// and reports whether it did.
func (r *runner) startOverIfNeeded(ctx context.Context, first *taskraftv1.Batch, now time.Time) (dropped bool, err error) {
	if r.continuedRun != nil {
		return false, nil
	}
	earlier, err := runs.LoadParts(ctx, r.app, r.client, first)
	if errors.Is(err, client.ErrNotAllowed) && !r.flags.again && !r.flags.detach && !hasExpired(first, now) {
		return false, nil // attaching needs no permission to list the run's batches
	} else if err != nil {
		return false, err
	}
	all := earlier.Sum()
	obsolete := r.isObsolete(all, now) && all.GetTotal() == uint64(r.plan.total)
	if r.flags.again || obsolete || (r.failedButHoldsIdempotencyKey(ctx, all) && !r.shouldResume(ctx, all)) {
		return true, r.startOver(ctx, earlier)
	}
	return false, nil
}

// attachOrResume tells the user that the run already exists. It retries all tasks that have not
// succeeded if the run was cancelled. With --resume, it also does so if the run has finished with
// both successes and failures.
func (r *runner) attachOrResume(ctx context.Context) error {
	all := r.batches[:r.existingParts].Sum()
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	stopped := runs.WasCancelled(all) || (r.flags.resume && finished && runs.IsPartlyDone(all))
	verb := "attaching to"
	if stopped {
		verb = "resuming"
	}
	r.app.Info("taskraft: %s batch %d from %s: %d of %s already succeeded (--again starts over)",
		verb, all.GetId(), submitTime(all), all.GetSucceeded(), phrase.Plural(r.plan.total, "task"))
	if !stopped {
		return nil
	}
	if err := r.awaitStopped(ctx, r.batches); err != nil { // a task cannot be retried while it is stopping
		return err
	}
	if r.fileSubmitter != nil {
		var err error
		if r.fileSubmitter.resumedAt, err = r.client.ForgetRequests(ctx); err != nil {
			return err
		}
	}
	_, err := runs.RetryParts(ctx, r.app, r.client, r.batches, client.RetryOptions{})
	if err != nil {
		return exit.WithDefaultHint(err, exit.Conflict, "{same} --again")
	}
	return nil
}

// awaitStopped waits until the workers have stopped the cancelled tasks of a run.
func (r *runner) awaitStopped(ctx context.Context, parts runs.Parts) error {
	for {
		if err := runs.RefreshParts(ctx, r.app, r.client, parts); err != nil || parts.Sum().GetStopping() == 0 {
			return err
		}
		if err := sleep.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
