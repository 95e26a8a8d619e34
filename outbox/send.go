package outbox

import (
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
	// mostSent is how long after it was first sent a row may be sent again. Masters know a request
	// id for 24 hours; afterwards the same row would be a second task.
	mostSent = 23 * time.Hour
	// sending is the limit of one call. Rows are held for longer.
	sending = 5 * time.Second
	// callBytes is how much one call carries, as far as that is up to the relay.
	callBytes = 512 << 10
	// slowUpload, in bytes per second, extends the limit for large payloads. If the hold runs out meanwhile, the
	// submit is too late, and the next one finds the upload.
	slowUpload = 128 << 10
)

func requestID(row string) string { return "outbox-" + row }

// delivery sends the rows of one claim, one call after another, so that they keep their order.
type delivery struct {
	*relay
	claim   *claim
	stopped map[string]bool // the tags of the queues that have rejected a row for now
	halted  bool            // a failure concerns all queues
	settled bool            // a row has an outcome, so the delivery has made progress
	unsent  []row           // the rows behind those failures
}

// deliver sends a claim's tasks, and frees the ids of rows that were sent earlier.
func (r *relay) deliver(ctx context.Context, c *claim) {
	d := &delivery{relay: r, claim: c, stopped: map[string]bool{}}
	// Outcomes are recorded also when the relay stops.
	recording, cancel := lingering(ctx, sending)
	defer cancel()
	var call, sent []row
	size := 0
	for _, row := range c.rows {
		switch {
		case row.ids != "":
			sent = append(sent, row)
		case row.invalid != nil:
			d.refuse(recording, row, row.invalid.Error())
		case !row.first && row.sent > mostSent:
			d.refuse(recording, row, "it was first sent more than 23 hours ago, and may be a task already: look into its queue before you send it again")
		default:
			if size += row.size; size > callBytes {
				d.send(ctx, recording, call)
				call, size = nil, row.size
			}
			call = append(call, row)
		}
	}
	d.send(ctx, recording, call)
	r.written(c.giveBack(recording, d.unsent, 0, true))
	r.free(ctx, c, sent)
}

// lingering returns a context that is done a grace period after ctx is.
func lingering(ctx context.Context, grace time.Duration) (context.Context, context.CancelFunc) {
	later, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return later, func() { stop(); cancel() }
}

// send submits rows in one call. The masters accept or reject a call as a whole, so a rejected call
// is halved until the row that causes the rejection is alone.
func (d *delivery) send(ctx, recording context.Context, rows []row) {
	// On a slow link the hold runs out, and any relay may have the rest.
	d.halted = d.halted || ctx.Err() != nil || d.settled && time.Since(d.claim.taken) > hold-sending
	rows = slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
		behind := d.halted || d.stopped[r.tag]
		if behind {
			d.unsent = append(d.unsent, r)
		}
		return behind
	})
	if len(rows) == 0 {
		return
	}
	err := d.submit(ctx, rows)
	answer, _ := errors.AsType[*client.Error](err)
	switch {
	case err == nil:
		d.settled = true
		for _, r := range rows {
			d.backoffs.accepted(r.tag)
		}
		d.written(d.claim.keepIDs(recording, rows, d.KeepIDs))
	case answer == nil || general(answer):
		d.halted = true
		if !errors.Is(err, context.Canceled) {
			d.Logger.Warn("outbox not sent", "tasks", len(rows), "err", err)
		}
		d.written(d.claim.giveBack(recording, rows, pause, !errors.Is(err, client.ErrUncertain)))
	case len(rows) > 1:
		d.send(ctx, recording, rows[:len(rows)/2])
		d.send(ctx, recording, rows[len(rows)/2:])
	case final(answer):
		d.settled = true
		d.refuse(recording, rows[0], answer.Message)
	default:
		d.settled = true
		d.backOff(recording, rows[0], err)
	}
}

func (d *delivery) submit(ctx context.Context, rows []row) error {
	tasks, timeout := make([]client.Task, len(rows)), sending
	for i, r := range rows {
		tasks[i] = r.task
		tasks[i].RequestID = requestID(r.id)
		timeout += time.Duration(len(r.task.Payload)/slowUpload) * time.Second
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if d.claim.until == forever {
		_, err := d.Client.SubmitMany(ctx, tasks)
		return err
	}
	_, err := d.Client.SubmitUntil(ctx, time.UnixMilli(d.claim.until), tasks)
	if answer, ok := errors.AsType[*client.Error](err); ok && answer.Reason == reason.TooLate {
		d.clock = clock{} // the estimate of the masters' time may be wrong
	}
	return err
}

// backOff makes the queue of a rejected row wait.
func (d *delivery) backOff(ctx context.Context, r row, cause error) {
	d.stopped[r.tag] = true
	delay, report := d.backoffs.rejected(r.tag, time.Now())
	if report {
		d.Logger.Warn("a queue rejects tasks of the outbox, and its rows wait", "queue", r.task.Queue, "row", r.seq, "err", cause)
	}
	d.written(d.claim.backOff(ctx, r, delay))
}

func (d *delivery) refuse(ctx context.Context, r row, why string) {
	d.Logger.Error("task of the outbox refused", "row", r.seq, "err", why)
	d.written(d.claim.refuse(ctx, r, why))
}

// general reports whether an answer says nothing about single tasks.
func general(e *client.Error) bool {
	switch e.Reason {
	case reason.Overloaded, reason.DiskLow, reason.MemoryLow, reason.RequestIDsFull, reason.Stopping, reason.NoLeader, reason.OutcomeUnknown,
		reason.TooLate:
		return true
	}
	return errors.Is(e, client.ErrUncertain) || errors.Is(e, client.ErrNotTrusted)
}

// final reports whether the same task would be refused again.
func final(e *client.Error) bool {
	switch e.Code {
	case codes.InvalidArgument, codes.AlreadyExists, codes.NotFound, codes.FailedPrecondition:
		return !errors.Is(e, client.ErrUncertain) && e.Reason != reason.NotLeader && e.Reason != reason.TooLate
	case codes.ResourceExhausted: // gRPC rejects a message that is too large by itself, without a reason
		return strings.Contains(e.Message, "larger than max")
	}
	return false
}
