package runcmd

import (
	"bufio"
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/batchcmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const (
	// maxWatchedTasks is how many tasks of a run with files are unfinished or uncollected at a time.
	maxWatchedTasks = 5000
	// collectBatchSize is how many finished tasks are collected together.
	collectBatchSize = 64
)

// feeder submits a run with files as the cluster drains. It collects and releases the files of each task when that
// finishes, independently of the printing, which can wait for an earlier task or for a pipe.
type feeder struct {
	*runner
	returnDir                *returnDir // nil without --return
	clusterLimit, queueLimit int64      // --blob-bytes and --max-bytes

	pending       []fileTask // read from the plan, and not submitted
	partTaskLimit int        // at most, in the next part
	reportedFull  bool       // that there is no room

	resumedAt time.Time      // by the masters' clock; zero: it was not
	skipped   []client.Ended // by that retry

	feed       *batchcmd.Feed
	watched    map[uint64]fileTask
	watchCount int       // how many tasks have been watched
	usage      blobUsage // by watched and failed tasks
	dead       int
	stopped    bool  // no more parts are submitted,
	stopErr    error // and the reason, unless the summary shows it
}

// collect prints the run while it is being fed.
func (f *feeder) collect(ctx context.Context, collectFlags batchcmd.CollectFlags) (reported bool, err error) {
	f.feed, f.watched = batchcmd.NewFeed(f.batches, f.plan.total), make(map[uint64]fileTask)
	ctx, stop := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	ids, ended := make(chan uint64, maxWatchedTasks), make(chan client.Ended, collectBatchSize)
	wg.Go(func() { f.watch(ctx, ids, ended, stop) })
	wg.Go(func() {
		defer close(ids)
		failure := f.drive(ctx, collectFlags, ids, ended)
		if failure != nil {
			stop(failure)
		}
		f.feed.Close(cmp.Or(failure, f.stopErr))
	})
	reported, err = batchcmd.CollectFeed(ctx, f.app, f.client, f.feed, collectFlags)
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

// watch passes tasks on as they finish.
func (f *feeder) watch(ctx context.Context, ids <-chan uint64, ended chan<- client.Ended, fail func(error)) {
	all := func(yield func(uint64) bool) {
		for id := range ids {
			if !yield(id) {
				return
			}
		}
	}
	for e, err := range f.client.WaitAll(ctx, all, client.WithInFlight(maxWatchedTasks)) {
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

// drive alternates between submitting a part and collecting tasks, until nothing is left of either.
func (f *feeder) drive(ctx context.Context, collectFlags batchcmd.CollectFlags, ids chan<- uint64, ended <-chan client.Ended) error {
	records := bufio.NewReader(f.plan.spool.Reader())
	var retry <-chan time.Time // nil: no part was rejected lately
	for ctx.Err() == nil {
		if err := f.watchSubmitted(records, ids); err != nil {
			return err
		}
		if f.stopped && len(f.skipped) > 0 {
			if err := f.fetchAndRelease(ctx, f.skipped); err != nil {
				return err
			}
			f.skipped = nil
			continue
		}
		more := !f.stopped && f.submittedCount() < f.plan.total
		if !more && len(f.watched) == 0 {
			return nil
		}
		if hasSkipped := len(f.skipped) > 0; retry == nil && (hasSkipped || more && f.hasCapacity()) {
			if hasSkipped && !f.retrySkipped(ctx, ids) || !hasSkipped && !f.addPart(ctx) {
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
			group = f.setAsideSkipped(group)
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

// watchSubmitted begins to watch submitted tasks.
func (f *feeder) watchSubmitted(records *bufio.Reader, ids chan<- uint64) error {
	for n := f.submittedCount(); f.watchCount < n && len(f.watched) < maxWatchedTasks; f.watchCount++ {
		t, err := f.plan.readFileTask(records)
		if err != nil {
			return err
		}
		id := f.batches.TaskAt(uint64(f.watchCount))
		t.Payload, t.files = nil, nil
		f.watched[id] = t
		f.usage.add(t.Attachments, 1)
		ids <- id
	}
	return nil
}

// hasCapacity reports whether the next part stays within the window. Without unfinished tasks, waiting would not help.
func (f *feeder) hasCapacity() bool {
	if len(f.watched)+maxFilePartTasks > maxWatchedTasks {
		return false
	}
	part, _ := f.nextPart() // offer reports it
	before := f.usage.clusterBytes
	for i := range part {
		f.usage.add(part[i].Attachments, 1)
		defer f.usage.add(part[i].Attachments, -1)
	}
	return len(f.watched) == 0 || f.usage.clusterBytes <= max(f.inputBudget(), before)
}

// addPart submits the next part, or stops the feeding. It returns false if it should be called again later.
func (f *feeder) addPart(ctx context.Context) bool {
	if f.stopped = len(f.watched) == 0 && f.usage.clusterBytes > f.inputBudget(); f.stopped {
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

// stopIfFailedOrCancelled stops the feeding after too many failures, or if the run was cancelled. It cancels again, because a part may
// have been added meanwhile.
func (f *feeder) stopIfFailedOrCancelled(ctx context.Context, collectFlags batchcmd.CollectFlags, group []client.Ended) error {
	var cancelledBatch uint64 // a batch
	for _, e := range group {
		switch e.Task.GetState() {
		case taskraftv1.TaskState_DEAD:
			f.dead++
		case taskraftv1.TaskState_CANCELLED:
			cancelledBatch = e.Task.GetBatch()
		}
	}
	switch {
	case f.stopped:
	case collectFlags.MaxFailures > 0 && f.dead >= collectFlags.MaxFailures:
		f.stopped = true
		return batchcmd.Halt(ctx, f.app, f.client, f.batches, collectFlags)
	case cancelledBatch != 0:
		b, err := f.client.Batch(ctx, cancelledBatch)
		if f.stopped = batchcmd.WasCancelled(b); f.stopped {
			_, err = batchcmd.CancelParts(ctx, f.app, f.client, f.batches, b.GetReason())
		}
		return err
	}
	return nil
}
