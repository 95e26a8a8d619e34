package runcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/internal/command/cmdpayload"
	"github.com/taskraft/taskraft/internal/input/cmdline"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// The first batch of a run has the run's digest as its idempotency key, so submitting it again attaches. The key
// is released when the run has been reported to its end (see batchcmd.CloseRun). The keys of further batches derive
// from the id of the first, so they belong to this run alone, and a client that is still attaching cannot create
// them twice.

const (
	// runResultRetention is how long a finished run waits to be collected.
	runResultRetention = 7 * 24 * time.Hour
	maxBatchNameBytes  = 128
)

// submit creates the batches of the run, or finds them. r.batches has those that exist, also after an error.
func (r *runner) submit(ctx context.Context) error {
	startTime, err := r.checkCluster(ctx)
	r.checkedAt = time.Now()
	next := r.submitPart
	if err == nil && r.feeder != nil {
		next, err = r.feeder.nextInitialPart, r.feeder.readLimits(ctx)
	}
	if err == nil {
		err = r.checkEarlierRuns(ctx, startTime)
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
			if b.GetSubmitTime().AsTime().Before(startTime) { // else it may be this call's own, after a lost response
				if dropped, err := r.retireIfSuperseded(ctx, b, startTime); err != nil {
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
		if len(r.batches) == 0 && origin == partCreated {
			r.warnOfOtherToken(ctx, b, startTime)
		}
		if r.batches = append(r.batches, b); origin != partCreated {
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

// hasDifferentOptions reports whether an existing run has other task options than this call gives.
func (r *runner) hasDifferentOptions(ctx context.Context, first *taskraftv1.Batch, origin partOrigin) bool {
	if origin != partHadDifferentOptions && r.adopted == nil {
		return false
	}
	old, wanted := batchcmd.FirstTaskSpec(ctx, r.app, r.client, first), r.plan.base
	if r.adopted == nil && old.GetLabels()[batchcmd.DigestLabel] == wanted.Labels[batchcmd.DigestLabel] {
		return true
	}
	// The masters have compared nothing, or have found a label that only --resume has changed.
	return old.GetTimeout().AsDuration() != wanted.Timeout || int(old.GetMaxAttempts()) != wanted.MaxAttempts || old.GetConcurrencyKey() != wanted.ConcurrencyKey
}

// submittedCount returns the number of tasks that exist.
func (r *runner) submittedCount() (n int) {
	for _, b := range r.batches {
		n += int(b.GetTotal())
	}
	return n
}

// rewind makes the first part the next one again.
func (r *runner) rewind() {
	r.plan.rewind()
	if r.lockedKeys = nil; r.feeder != nil {
		r.feeder.pending = nil
	}
}

// checkCluster makes sure that the masters can do what a run needs, and returns their time.
func (r *runner) checkCluster(ctx context.Context) (time.Time, error) {
	ctx, cancel := r.app.CallContext(ctx)
	defer cancel()
	tooOld := exit.With(exit.Conflict, "taskraft cluster finalize\nuntil all masters are upgraded, use taskraft submit", "taskraft run needs a cluster at feature level %d", feature.Output)
	err := r.client.ReleaseBatches(ctx, []uint64{0}, nil) // there is no such batch
	if exit.HasReason(err, reason.LevelRefused) {
		return time.Time{}, tooOld
	} else if err != nil {
		return time.Time{}, err
	}
	if err := r.chooseContentType(ctx); err != nil {
		return time.Time{}, err
	}
	if r.flags.collect.Drain { // it takes a permission that other runs do not need
		if _, err := r.client.CountLive(ctx, client.TaskFilter{Queue: r.plan.queue(), States: []string{"READY"}}.String()); errors.Is(err, client.ErrNotAllowed) {
			return time.Time{}, err
		}
	}
	return r.client.ForgetRequests(ctx)
}

// chooseContentType marks the tasks as those of a run, unless a master is too old. Such a master would not route them by their
// program, and one missing program would keep all of them from a worker.
func (r *runner) chooseContentType(ctx context.Context) error {
	members, err := r.client.Members(ctx)
	isOld := func(m *taskraftv1.Member) bool {
		return m.GetFeatureLevel() > 0 && m.GetFeatureLevel() < feature.Avoidance
	}
	if !slices.ContainsFunc(members, isOld) {
		r.plan.base.ContentType = cmdpayload.RunContentType
	} else if r.plan.background {
		r.app.Warn("until the masters are upgraded, background processes are killed when their script exits: end it with wait")
	}
	return err
}

// partOrigin says whether a submit has created a batch.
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
		suffix = fmt.Sprintf(batchcmd.PartSuffix, index+1, n)
	}
	tasks, err := r.plan.readPart(r.plan.partSizes[index])
	if err != nil {
		return nil, 0, err
	}
	for i := 0; r.locksInputs && i < len(tasks); i++ {
		r.lockInput(&tasks[i])
	}
	return r.submitBatch(ctx, suffix, tasks)
}

// submitBatch creates or finds the next batch. An interrupt does not stop it, so that no batch is left unknown.
func (r *runner) submitBatch(ctx context.Context, suffix string, tasks []client.Task) (b *taskraftv1.Batch, origin partOrigin, err error) {
	batch := client.Batch{Name: cmdline.Shorten(r.plan.name, maxBatchNameBytes-len(suffix)) + suffix, Tasks: tasks, RequestID: batchcmd.RunKeyPrefix + r.plan.digest, KeepResults: runResultRetention}
	if index := len(r.batches); index > 0 {
		batch.RequestID = batchcmd.PartKey(r.batches[0].GetId(), index+1)
	}
	if b := r.adoptedPart(batch.RequestID); b != nil {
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
			id, _ = strconv.ParseUint(e.Metadata["batch"], 10, 64) // 0 if it is not named
			origin = partHadDifferentOptions
		}
		if id == 0 {
			return nil, 0, r.explainLockConflict(ctx, err)
		}
		if b, err = r.client.Batch(ctx, id); err != nil || b.GetState() != taskraftv1.BatchState_BATCH_STAGING {
			return b, origin, err
		}
		// An upload with other options was interrupted. It has no tasks yet.
		if _, _, err := r.client.CancelBatch(ctx, id, "replaced"); err != nil {
			return nil, 0, err
		}
	}
}

// retireIfSuperseded gets an earlier run of the same commands out of the way, if a new one is to start instead.
func (r *runner) retireIfSuperseded(ctx context.Context, first *taskraftv1.Batch, now time.Time) (dropped bool, err error) {
	if r.adopted != nil {
		return false, nil
	}
	earlier, err := batchcmd.LoadParts(ctx, r.app, r.client, first)
	if errors.Is(err, client.ErrNotAllowed) && !r.flags.again && !r.flags.detach && !hasExpired(first, now) {
		return false, nil // attaching needs no list of the parts
	} else if err != nil {
		return false, err
	}
	all := earlier.Sum()
	obsolete := r.isObsolete(all, now) && all.GetTotal() == uint64(r.plan.total)
	if r.flags.again || obsolete || (r.failedAndKeptKey(ctx, all) && !r.shouldResume(ctx, all)) {
		return true, r.startOver(ctx, earlier)
	}
	return false, nil
}

// attachOrResume says that the run is not new. If it was cancelled, or with --resume if it is partly done, all that has not
// succeeded is retried.
func (r *runner) attachOrResume(ctx context.Context) error {
	all := r.batches[:r.existingParts].Sum()
	finished := all.GetState() == taskraftv1.BatchState_BATCH_FINISHED
	stopped := batchcmd.WasCancelled(all) || (r.flags.resume && finished && batchcmd.IsPartlyDone(all))
	verb := "attaching to"
	if stopped {
		verb = "resuming"
	}
	r.app.Info("taskraft: %s batch %d from %s: %d of %s already succeeded (--again starts over)",
		verb, all.GetId(), submitTime(all), all.GetSucceeded(), phrase.Plural(r.plan.total, "task"))
	if !stopped {
		return nil
	}
	if err := r.awaitStopped(ctx, r.batches); err != nil { // only then can a task be retried
		return err
	}
	if r.feeder != nil {
		var err error
		if r.feeder.resumedAt, err = r.client.ForgetRequests(ctx); err != nil {
			return err
		}
	}
	_, err := batchcmd.RetryParts(ctx, r.app, r.client, r.batches, client.RetryOptions{})
	if err != nil {
		return exit.WithDefaultHint(err, exit.Conflict, "{same} --again")
	}
	return nil
}

// awaitStopped waits until the workers have stopped the cancelled tasks of a run.
func (r *runner) awaitStopped(ctx context.Context, parts batchcmd.Parts) error {
	for {
		if err := batchcmd.RefreshParts(ctx, r.app, r.client, parts); err != nil || parts.Sum().GetStopping() == 0 {
			return err
		}
		if err := sleep.For(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
