package runcmd

import (
	"bufio"
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/runs"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxAwaitedTasks limits how many tasks of a run that transfers files are in progress at a
	// time. A task counts until it has finished and its files have been downloaded.
	maxAwaitedTasks = 5000
	// collectBatchSize is how many finished tasks can queue up to have their files downloaded
	// together.
	collectBatchSize = 64
)

// fileRunSubmitter submits a run that transfers files. The cluster has limited storage for those
// files, so it submits one batch at a time as storage becomes free. When a task finishes, it
// downloads the task's returned files and frees their storage. It works independently of the
// printing, which can block on an earlier task or on a pipe.
type fileRunSubmitter struct {
	*runner
	returnDir                *returnDir // nil without --return
	clusterLimit, queueLimit int64      // the cluster's --blob-bytes and the queue's --max-bytes

	pending       []fileTask // tasks that have been read from the plan, but not submitted
	partTaskLimit int        // the maximum number of tasks in the next batch
	reportedFull  bool       // the user has been told that the cluster has no room for the next task

	resumedAt time.Time      // when the run was resumed, by the masters' clock, or zero
	unretried []client.Ended // failed tasks that the bulk retry skipped when the run was resumed

	feed          *runs.Feed
	awaitedTasks  map[uint64]fileTask
	totalAwaited  int       // how many tasks have been added to awaitedTasks so far
	usage         blobUsage // the storage used by the files of awaited and failed tasks
	deadTaskCount int
	stopped       bool // no more batches will be submitted
	// stopErr is the error that stopped the submission. It is nil if failed or cancelled tasks
	// stopped it, which the run's summary reports.
	stopErr error
}

// collect prints the run's output while it submits the remaining batches and downloads the returned
// files.
func (f *fileRunSubmitter) collect(ctx context.Context, collectFlags runs.CollectFlags) (reported bool, err error) {
	f.feed = runs.NewFeed(f.batches, f.plan.total)
	f.awaitedTasks = make(map[uint64]fileTask)
	ctx, stop := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	ids := make(chan uint64, maxAwaitedTasks)
	ended := make(chan client.Ended, collectBatchSize)
	wg.Go(func() { f.awaitTasks(ctx, ids, ended, stop) })
	wg.Go(func() {
		defer close(ids)
		failure := f.submitAndFetchAll(ctx, collectFlags, ids, ended)
		if failure != nil {
			stop(failure)
		}
		f.feed.Close(cmp.Or(failure, f.stopErr))
	})
	reported, err = runs.CollectFeed(ctx, f.app, f.client, f.feed, collectFlags)
	stop(err)
	wg.Wait()
	if unsubmitted := f.plan.total - f.submittedCount(); unsubmitted > 0 {
		f.app.Info("taskraft: %s not submitted yet; run the same command with --resume to continue", phrase.Plural(unsubmitted, "task"))
	}
	if !reported {
		err = context.Cause(ctx)
	}
	return reported, err
}

// awaitTasks waits for the tasks in ids, and sends each to ended when it finishes.
func (f *fileRunSubmitter) awaitTasks(ctx context.Context, ids <-chan uint64, ended chan<- client.Ended, fail func(error)) {
	all := func(yield func(uint64) bool) {
		for id := range ids {
			if !yield(id) {
				return
			}
		}
	}
	for e, err := range f.client.WaitAll(ctx, all, client.WithInFlight(maxAwaitedTasks)) {
		if e.Task == nil && !exit.HasReason(err, reason.Forgotten) {
			fail(err)
			return
		}
		select {
		case ended <- e:
		case <-ctx.Done():
		}
	}
}

// submitAndFetchAll alternates between submitting a batch and downloading the files of finished
// tasks, until neither is left to do.
func (f *fileRunSubmitter) submitAndFetchAll(ctx context.Context, collectFlags runs.CollectFlags, ids chan<- uint64, ended <-chan client.Ended) error {
	records := bufio.NewReader(f.plan.spool.Reader())
	var retry <-chan time.Time // the backoff timer after a rejection, or nil
	for ctx.Err() == nil {
		if err := f.startAwaitingSubmitted(records, ids); err != nil {
			return err
		}
		if f.stopped && len(f.unretried) > 0 {
			if err := f.fetchAndRelease(ctx, f.unretried); err != nil {
				return err
			}
			f.unretried = nil
			continue
		}
		more := !f.stopped && f.submittedCount() < f.plan.total
		if !more && len(f.awaitedTasks) == 0 {
			return nil
		}
		if hasSkipped := len(f.unretried) > 0; retry == nil && (hasSkipped || (more && f.hasCapacity())) {
			if (hasSkipped && !f.retryNextUnretriedTask(ctx, ids)) || (!hasSkipped && !f.submitNextBatchOrStop(ctx)) {
				retry = time.After(feedRetryDelay)
			}
			if len(ended) == 0 {
				continue
			}
		}
		select {
		case <-ctx.Done():
		case <-retry:
			retry = nil
		case first := <-ended:
			group := []client.Ended{first}
			for range len(ended) {
				group = append(group, <-ended)
			}
			group = f.takeUnretriedTasks(group)
			if err := f.fetchAndRelease(ctx, group); err != nil {
				return err
			}
			if err := f.stopIfFailedOrCancelled(ctx, collectFlags, group); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// startAwaitingSubmitted starts waiting for the newly submitted tasks, by sending their ids to the
// channel. It stops when maxAwaitedTasks are in progress.
func (f *fileRunSubmitter) startAwaitingSubmitted(records *bufio.Reader, ids chan<- uint64) error {
	for n := f.submittedCount(); f.totalAwaited < n && len(f.awaitedTasks) < maxAwaitedTasks; f.totalAwaited++ {
		t, err := f.plan.readFileTask(records)
		if err != nil {
			return err
		}
		id := f.batches.TaskAt(uint64(f.totalAwaited))
		t.Payload, t.files = nil, nil
		f.awaitedTasks[id] = t
		f.usage.add(t.Attachments, 1)
		ids <- id
	}
	return nil
}

// hasCapacity reports whether the next batch may be submitted. Its tasks must fit within
// maxAwaitedTasks, and its files within the storage for input files. The result is true if no task
// is in progress, because waiting would then free nothing.
func (f *fileRunSubmitter) hasCapacity() bool {
	if len(f.awaitedTasks)+maxFilePartTasks > maxAwaitedTasks {
		return false
	}
	part, _ := f.nextPart() // submitNextPart reports this error
	before := f.usage.clusterBytes
	for i := range part {
		f.usage.add(part[i].Attachments, 1)
		defer f.usage.add(part[i].Attachments, -1)
	}
	return len(f.awaitedTasks) == 0 || f.usage.clusterBytes <= max(f.inputBudget(), before)
}

// submitNextBatchOrStop submits the next batch, or sets f.stopped if the run cannot continue. It
// returns false if it should be called again after a delay.
func (f *fileRunSubmitter) submitNextBatchOrStop(ctx context.Context) bool {
	f.stopped = len(f.awaitedTasks) == 0 && f.usage.clusterBytes > f.inputBudget()
	if f.stopped {
		f.app.Warn("the files of failed tasks fill half of the cluster's --blob-bytes: fix the failures, delete those tasks, or raise the limit")
		return true
	}
	switch b, _, err := f.submitNextPart(ctx, true); {
	case err == nil:
		f.batches = append(f.batches, b)
		f.feed.Add(b)
	case isRetryable(err):
		return false
	default:
		f.stopped, f.stopErr = true, err
	}
	return true
}

// stopIfFailedOrCancelled stops the submission after too many failures, or if the run was
// cancelled. It then cancels all of the run's batches again, because one may have been added
// concurrently.
func (f *fileRunSubmitter) stopIfFailedOrCancelled(ctx context.Context, collectFlags runs.CollectFlags, group []client.Ended) error {
	var cancelledBatch uint64 // the batch of a cancelled task, or 0
	for _, e := range group {
		switch e.Task.GetState() {
		case taskraftv1.TaskState_DEAD:
			f.deadTaskCount++
		case taskraftv1.TaskState_CANCELLED:
			cancelledBatch = e.Task.GetBatch()
		}
	}
	switch {
	case f.stopped:
	case collectFlags.MaxFailures > 0 && f.deadTaskCount >= collectFlags.MaxFailures:
		f.stopped = true
		return runs.Halt(ctx, f.app, f.client, f.batches, collectFlags)
	case cancelledBatch != 0:
		b, err := f.client.Batch(ctx, cancelledBatch)
		f.stopped = runs.WasCancelled(b)
		if f.stopped {
			_, err = runs.CancelParts(ctx, f.app, f.client, f.batches, b.GetReason())
		}
		return err
	}
	return nil
}
