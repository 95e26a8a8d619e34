package runcmd

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/internal/codec/blobref"
	"github.com/taskraft/taskraft/rpc/reason"
)

// blobUsage tracks the space that the attachments of a set of tasks use.
type blobUsage struct {
	refCounts    map[string]int // the number of tasks for each blob reference
	clusterBytes int64          // the size for the cluster's limit, which counts each distinct blob once
	queueBytes   int64          // the size for the queue's limit, which counts a blob once for each task
}

// add adds a task's attachments if delta is 1, and removes them if it is -1.
func (u *blobUsage) add(refs []string, delta int) {
	const minBlobCharge = 16 << 10
	if u.refCounts == nil {
		u.refCounts = make(map[string]int)
	}
	for _, ref := range refs {
		size, before := blobref.Size(ref), u.refCounts[ref]
		u.refCounts[ref] += delta
		if before+delta == 0 {
			delete(u.refCounts, ref)
		}
		u.queueBytes += int64(delta * size)
		if before == 0 || before+delta == 0 {
			u.clusterBytes += int64(delta * max(size, minBlobCharge))
		}
	}
}

// readLimits reads the space limits of the cluster and the queue, and rejects a run that cannot
// fit.
func (f *fileRunSubmitter) readLimits(ctx context.Context) error {
	ctx, cancel := f.app.CallContext(ctx)
	defer cancel()
	status, err := f.client.Blobs(ctx)
	if err != nil {
		return err
	}
	// The token may not be allowed to read the queue. The queue's limit then shows only when the
	// masters reject a submit.
	q, _ := f.client.Queue(ctx, f.plan.queue(), client.WithLinearizable())
	f.clusterLimit = int64(status.GetLimit())
	f.queueLimit = cmp.Or(int64(q.GetSettings().GetMaxBytes()), math.MaxInt64)
	switch p := f.plan; {
	case p.largestTaskBytes > f.clusterLimit:
		return exit.With(exit.Usage, "taskraft cluster retention --blob-bytes SIZE", "a task with its files has %d bytes, and the cluster's --blob-bytes is %d", p.largestTaskBytes, f.clusterLimit)
	case p.largestTaskBytes > f.queueLimit:
		return exit.With(exit.Usage, "taskraft queue set "+p.queue()+" --max-bytes SIZE", "a task with its files has %d bytes, and the queue's --max-bytes is %d", p.largestTaskBytes, f.queueLimit)
	case f.flags.detach && (p.fileUsage.clusterBytes > f.inputBudget() || p.fileUsage.queueBytes > f.queueLimit):
		return exit.With(exit.Usage, "omit --detach: run then sends the files as tasks finish", "--detach: the files exceed half of the cluster's --blob-bytes, or the queue's --max-bytes")
	}
	return nil
}

// inputBudget returns how many bytes of the cluster's blob storage the run's input files may use.
// The other half is left for returned files, because tasks could not finish without room for them.
func (f *fileRunSubmitter) inputBudget() int64 { return f.clusterLimit / 2 }

func isOutOfSpace(err error) bool {
	return exit.HasReason(err, reason.BlobsFull) || exit.HasReason(err, reason.QueueFull) || exit.HasReason(err, reason.DiskLow)
}

// isRetryable reports whether a submit that failed with err is worth retrying later.
func isRetryable(err error) bool {
	return isOutOfSpace(err) || exit.HasReason(err, reason.NoBlob) ||
		errors.Is(err, client.ErrNoLeader) || errors.Is(err, client.ErrUncertain) || errors.Is(err, context.DeadlineExceeded)
}
