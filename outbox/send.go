package outbox

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/reason"
)

const (
	// maxResendAge is how long after its first send a row may be sent again. The masters remember a
	// request id for 24 hours. After that, the same row would create a second task.
	maxResendAge = 23 * time.Hour
	// callTimeout limits one call to the masters. It is shorter than leaseDuration.
	callTimeout = 5 * time.Second
	// targetCallBytes limits the size of the tasks in one call, unless a single task is larger.
	targetCallBytes = 512 << 10
	// minUploadBytesPerSecond extends callTimeout for large payloads. If the lease expires during
	// the upload, the submit misses its deadline, and the next submit reuses the upload.
	minUploadBytesPerSecond = 128 << 10
)

// requestID returns the request id of a row whose task has none of its own. The relay releases only
// these ids.
func requestID(rowID string) string { return "outbox-" + rowID }

// delivery sends the rows of one claim, one call after another, so that they keep their order.
type delivery struct {
	*relay
	claim         *claim
	stoppedQueues map[string]bool // the tags of the queues that have temporarily rejected a row
	halted        bool            // a failure affects all queues, so nothing more is sent
	madeProgress  bool            // at least one row has an outcome
	unsent        []row           // the rows that were skipped because of halted or stoppedQueues
}

// deliver submits the tasks in a claim's rows. For the rows that only list the request ids of tasks
// that were submitted earlier, it tells the masters to forget those ids.
func (r *relay) deliver(ctx context.Context, c *claim) {
	d := &delivery{relay: r, claim: c, stoppedQueues: map[string]bool{}}
	// Outcomes are recorded even while the relay is stopping.
	recordCtx, cancel := withGracePeriod(ctx, callTimeout)
	defer cancel()
	var batch, idRows []row
	size := 0
	for _, row := range c.rows {
		switch {
		case row.sentIDs != "":
			idRows = append(idRows, row)
		case row.invalidErr != nil:
			d.reject(recordCtx, row, row.invalidErr.Error())
		case !row.isFirstSend && row.sinceFirstSend > maxResendAge:
			d.reject(recordCtx, row, "it was first sent more than 23 hours ago, and may be a task already: look into its queue before you send it again")
		default:
			size += row.size
			if size > targetCallBytes {
				d.send(ctx, recordCtx, batch)
				batch, size = nil, row.size
			}
			batch = append(batch, row)
		}
	}
	d.send(ctx, recordCtx, batch)
	r.logWriteError(c.release(recordCtx, d.unsent, 0, true))
	r.freeIDs(ctx, c, idRows)
}

// withGracePeriod returns a context that is cancelled a grace period after ctx is done.
func withGracePeriod(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return later, func() { stop(); cancel() }
}

// send submits rows in one call. The masters accept or reject a call as a whole, so send bisects a
// rejected call until it has isolated the row that causes the rejection.
func (d *delivery) send(ctx, recordCtx context.Context, rows []row) {
	// Stop if the lease could expire during the next call, as on a slow link. Any relay may then
	// claim the remaining rows.
	d.halted = d.halted || ctx.Err() != nil || (d.madeProgress && time.Since(d.claim.claimedAt) > leaseDuration-callTimeout)
	rows = slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
		blocked := d.halted || d.stoppedQueues[r.tag]
		if blocked {
			d.unsent = append(d.unsent, r)
		}
		return blocked
	})
	if len(rows) == 0 {
		return
	}
	err := d.submit(ctx, rows)
	clientErr, _ := errors.AsType[*client.Error](err)
	switch {
	case err == nil:
		d.madeProgress = true
		for _, r := range rows {
			d.backoffs.recordSuccess(r.tag)
		}
		d.logWriteError(d.claim.retainIDs(recordCtx, rows, d.KeepIDs))
	case clientErr == nil || isGeneralError(clientErr):
		d.halted = true
		if !errors.Is(err, context.Canceled) {
			d.Logger.Warn("failed to submit tasks from the outbox", "tasks", len(rows), "err", err)
		}
		d.logWriteError(d.claim.release(recordCtx, rows, retryDelay, !errors.Is(err, client.ErrUncertain)))
	case len(rows) > 1:
		d.send(ctx, recordCtx, rows[:len(rows)/2])
		d.send(ctx, recordCtx, rows[len(rows)/2:])
	case isPermanentError(clientErr):
		d.madeProgress = true
		d.reject(recordCtx, rows[0], clientErr.Message)
	default:
		d.madeProgress = true
		d.backOff(recordCtx, rows[0], err)
	}
}

func (d *delivery) submit(ctx context.Context, rows []row) error {
	tasks, timeout := make([]client.Task, len(rows)), callTimeout
	for i, r := range rows {
		tasks[i] = r.task
		tasks[i].RequestID = cmp.Or(r.task.RequestID, requestID(r.id))
		timeout += time.Duration(len(r.task.Payload)/minUploadBytesPerSecond) * time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := d.Client.SubmitUntil(ctx, time.UnixMilli(d.claim.submitDeadline), tasks)
	if clientErr, ok := errors.AsType[*client.Error](err); ok && clientErr.Reason == reason.TooLate {
		d.clock = masterClock{} // the estimate of the masters' time may be wrong
	}
	return err
}

// backOff starts a backoff for the queue of a rejected row, and sets the row aside until the
// backoff ends.
func (d *delivery) backOff(ctx context.Context, r row, cause error) {
	d.stoppedQueues[r.tag] = true
	delay, shouldLog := d.backoffs.recordRejection(r.tag, time.Now())
	if shouldLog {
		d.Logger.Warn("queue rejected a task from the outbox, backing off", "queue", r.task.Queue, "row", r.seq, "err", cause)
	}
	d.logWriteError(d.claim.backOff(ctx, r, delay))
}

func (d *delivery) reject(ctx context.Context, r row, cause string) {
	d.Logger.Error("task from the outbox was rejected permanently", "row", r.seq, "err", cause)
	d.logWriteError(d.claim.reject(ctx, r, cause))
}

// isGeneralError reports whether an error concerns the call as a whole, and not a particular task.
func isGeneralError(e *client.Error) bool {
	switch e.Reason {
	case reason.Overloaded, reason.DiskLow, reason.MemoryLow, reason.RequestIDsFull, reason.Stopping, reason.NoLeader, reason.OutcomeUnknown,
		reason.TooLate:
		return true
	}
	return errors.Is(e, client.ErrUncertain) || errors.Is(e, client.ErrNotTrusted)
}

// isPermanentError reports whether the masters would reject the same task again.
func isPermanentError(e *client.Error) bool {
	switch e.Code {
	case codes.InvalidArgument, codes.AlreadyExists, codes.NotFound, codes.FailedPrecondition:
		return !errors.Is(e, client.ErrUncertain) && e.Reason != reason.NotLeader && e.Reason != reason.TooLate
	case codes.ResourceExhausted: // gRPC itself rejects a message that is too large, without a reason code
		return strings.Contains(e.Message, "larger than max")
	}
	return false
}
