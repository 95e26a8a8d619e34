package runs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/taskview"
	"github.com/taskraft/taskraft/internal/input/tasklimit"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Parts is a single batch, or all batches of a large run in order. The id of the first batch
// identifies the whole run.
type Parts []*taskraftv1.Batch

// PartSuffix is the format of the suffix that the names of a large run's batches have.
const PartSuffix = " (part %d of %d)"

// FilesPartSuffix replaces PartSuffix in the batch names of a run that transfers files. It holds
// the run's number of tasks. The number of batches is not known in advance, because it depends on
// the cluster's free space.
const FilesPartSuffix = " (part %d; tasks with files: %d)"

// totalTasksWithFiles returns the number of tasks in the whole run if b is the first batch of a run
// that transfers files. Otherwise it returns 0.
func totalTasksWithFiles(b *taskraftv1.Batch) uint64 {
	return uint64(parseSuffixCount(b, FilesPartSuffix))
}

// HasFiles reports whether b is the first batch of a run that transfers files.
func HasFiles(b *taskraftv1.Batch) bool { return totalTasksWithFiles(b) > 0 }

func hasParts(b *taskraftv1.Batch) bool {
	return partCount(b) > 1 || totalTasksWithFiles(b) > b.GetTotal()
}

// partCount returns the number of batches in a run, which it reads from the name of the first
// batch: "… (part 1 of N)". It returns 1 for any other batch.
func partCount(b *taskraftv1.Batch) int { return max(parseSuffixCount(b, PartSuffix), 1) }

// parseSuffixCount returns N from a batch name that ends like " (part 1 of N)". suffix is the
// format of that ending, PartSuffix or FilesPartSuffix. It returns 0 if the name does not match, or
// if the batch is not the first of its run.
func parseSuffixCount(b *taskraftv1.Batch, suffix string) int {
	var number, count int
	start := max(strings.LastIndex(b.GetName(), " (part "), 0)
	if _, err := fmt.Sscanf(b.GetName()[start:], suffix, &number, &count); err != nil || number != 1 {
		return 0
	}
	return count
}

// LoadParts returns the batch first, followed by the other batches of its run that have been
// submitted so far.
func LoadParts(ctx context.Context, a *app.App, c *client.Client, first *taskraftv1.Batch) (Parts, error) {
	parts := Parts{first}
	if !hasParts(first) {
		return parts, nil
	}
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	prefix := strings.TrimSuffix(PartKey(first.GetId(), 0), "0")
	for b, err := range c.Batches(ctx, client.WithLinearizable()) {
		if err != nil {
			return nil, err
		}
		if b.GetId() <= first.GetId() {
			break
		}
		if strings.HasPrefix(b.GetRequestId(), prefix) && b.GetState() != taskraftv1.BatchState_BATCH_STAGING {
			parts = append(parts, b)
		}
	}
	slices.Reverse(parts[1:])
	return parts, nil
}

// CheckComplete returns an error if some of a run's batches have not been submitted.
func (p Parts) CheckComplete() error {
	if got, want := p.Sum().GetTotal(), totalTasksWithFiles(p[0]); got < want && strings.HasPrefix(p[0].GetRequestId(), RunKeyPrefix) {
		return exit.With(exit.Error, "the same taskraft run command submits the rest while it is attached", "only %d of the %d tasks of batch %d were submitted", got, want, p[0].GetId())
	}
	if want := partCount(p[0]); len(p) < want && strings.HasPrefix(p[0].GetRequestId(), RunKeyPrefix) {
		return exit.With(exit.Error, "run the same taskraft run command again to submit the rest", "only %d of the %d parts of batch %d were submitted", len(p), want, p[0].GetId())
	}
	return nil
}

// Sum returns a copy of the first batch, with the combined counters and state of all batches in p.
func (p Parts) Sum() *taskraftv1.Batch {
	all := proto.CloneOf(p[0])
	for _, b := range p[1:] {
		all.Total += b.GetTotal()
		all.Scheduled += b.GetScheduled()
		all.Ready += b.GetReady()
		all.Running += b.GetRunning()
		all.Stopping += b.GetStopping()
		all.Succeeded += b.GetSucceeded()
		all.Dead += b.GetDead()
		all.Cancelled += b.GetCancelled()
		all.State = min(all.State, b.GetState())
		all.CancelTime = cmp.Or(all.CancelTime, b.GetCancelTime())
		all.Reason = cmp.Or(all.Reason, b.GetReason())
		if all.FinishTime != nil && (b.GetFinishTime() == nil || b.GetFinishTime().AsTime().After(all.FinishTime.AsTime())) {
			all.FinishTime = b.GetFinishTime()
		}
	}
	return all
}

func finishedCount(b *taskraftv1.Batch) uint64 {
	return b.GetSucceeded() + b.GetDead() + b.GetCancelled()
}

// TaskAt returns the id of the task at a zero-based index in the run, or 0 if there is none.
func (p Parts) TaskAt(index uint64) uint64 {
	for _, b := range p {
		if index < b.GetTotal() {
			return b.GetFirstTask() + index
		}
		index -= b.GetTotal()
	}
	return 0
}

// taskNumber returns the one-based position of a task in the run, or 0 if the task is not in it.
func (p Parts) taskNumber(id uint64) (n uint64) {
	for _, b := range p {
		if id >= b.GetFirstTask() && id < b.GetFirstTask()+b.GetTotal() {
			return n + id - b.GetFirstTask() + 1
		}
		n += b.GetTotal()
	}
	return 0
}

// RefreshParts reloads the unfinished batches in parts, in place.
func RefreshParts(ctx context.Context, a *app.App, c *client.Client, parts Parts) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	for i, old := range parts {
		if old.GetState() == taskraftv1.BatchState_BATCH_FINISHED {
			continue
		}
		b, err := c.Batch(ctx, old.GetId())
		if err != nil {
			return err
		}
		parts[i] = b
	}
	return nil
}

// CancelParts cancels the unfinished tasks, and returns their number. It starts with the last
// batch, so that later tasks do not start in the slots that cancelling earlier batches frees.
func CancelParts(ctx context.Context, a *app.App, c *client.Client, parts Parts, cancelReason string) (count uint64, err error) {
	for _, b := range slices.Backward(parts) {
		ctx, cancel := a.CallContext(ctx)
		_, n, err := c.CancelBatch(ctx, b.GetId(), cancelReason)
		cancel()
		if err != nil {
			return count, err
		}
		count += n
	}
	return count, nil
}

// RetryParts retries the DEAD and CANCELLED tasks, and returns their number when all of them are waiting again.
func RetryParts(ctx context.Context, a *app.App, c *client.Client, parts Parts, o client.RetryOptions) (count uint64, err error) {
	for i, b := range parts {
		start := time.Now()
		id, matched, queue, err := startRetry(ctx, a, c, b, o)
		if err != nil {
			return count, err
		}
		sweep, err := c.WaitSweep(ctx, id)
		if err != nil {
			return count, err
		}
		retried := taskview.HandledCount(sweep, matched)
		count += retried
		if queue != "" && retried < b.GetDead()+b.GetCancelled() {
			a.Warn("batch %d: only tasks in the queue %s were retried, because the token may not operate all queues", b.GetId(), queue)
		}
		if retried < b.GetDead()+b.GetCancelled() {
			taskview.ReportSkippedArchived(ctx, a, c, client.TaskFilter{Batch: b.GetId(), States: []string{"DEAD", "CANCELLED"}}.String(), start)
		}
		if b, err = c.Batch(ctx, b.GetId()); err != nil {
			return count, err
		}
		parts[i] = b
	}
	return count, nil
}

// startRetry starts the bulk retry of a batch. If the token lacks the operate role on some queues,
// startRetry limits the retry to the queue of the batch's first task, and returns that queue's
// name. All tasks of a run are submitted to the same queue.
func startRetry(ctx context.Context, a *app.App, c *client.Client, b *taskraftv1.Batch, o client.RetryOptions) (sweep, matched uint64, queue string, err error) {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	filter := client.TaskFilter{Batch: b.GetId(), States: []string{"DEAD", "CANCELLED"}}
	if sweep, matched, err = c.RetryAll(ctx, filter.String(), o); errors.Is(err, client.ErrNotAllowed) {
		if first, getErr := c.Get(ctx, b.GetFirstTask()); getErr == nil {
			filter.Queue = cmp.Or(first.GetSpec().GetQueue(), "default")
			sweep, matched, err = c.RetryAll(ctx, filter.String(), o)
		}
	}
	return sweep, matched, filter.Queue, err
}

// ReleaseRun frees a run's idempotency key, so that the same command line starts a new run. If
// releaseResults is set, the masters also stop keeping the results for the run, and the queue's
// ordinary retention limits apply to its tasks.
func ReleaseRun(ctx context.Context, a *app.App, c *client.Client, parts Parts, releaseResults bool) error {
	ctx, cancel := a.CallContext(ctx)
	defer cancel()
	keyIDs, resultIDs := []uint64{parts[0].GetId()}, []uint64(nil)
	for _, b := range parts {
		if releaseResults {
			resultIDs = append(resultIDs, b.GetId())
		}
	}
	for len(keyIDs)+len(resultIDs) > 0 {
		n := min(len(resultIDs), 1000)
		if err := c.ReleaseBatches(ctx, keyIDs, resultIDs[:n]); err != nil {
			return fmt.Errorf("record that batch %d was collected: %w", parts[0].GetId(), err)
		}
		keyIDs, resultIDs = nil, resultIDs[n:]
	}
	return nil
}

// RunTimeout is the longest timeout that a task can have.
const RunTimeout = tasklimit.MaxTimeout

// RunKeyPrefix is the prefix of the idempotency keys of the batches that `taskraft run` creates.
const RunKeyPrefix = "run:"

// PartKey returns the idempotency key for a run's second or later batch. first is the id of the
// run's first batch, and number is the position of the batch, counted from 1.
func PartKey(first uint64, number int) string {
	return fmt.Sprintf("%s%d:%d", RunKeyPrefix, first, number)
}

// WasCancelled reports whether a batch was cancelled, and has not been resumed since.
func WasCancelled(b *taskraftv1.Batch) bool {
	return b.GetCancelTime() != nil && b.GetCancelled()+b.GetStopping() > 0
}
