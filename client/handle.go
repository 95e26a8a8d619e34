package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var errClosed = errors.New("the client is closed")

// Handle tracks an asynchronous submit and the resulting task. It is safe for concurrent use.
type Handle struct {
	task       Task
	ctx        context.Context // the caller's context
	inputIndex int             // position in the input of RunAll
	// finishedCh receives the Handle when it finishes. RunAll gives the channel enough capacity
	// that the send does not block. It is nil for SubmitAsync.
	finishedCh chan<- *Handle
	accepted   chan struct{}
	done       chan struct{}

	mu            sync.Mutex
	stage         submitStage
	receipt       Receipt
	record        *taskraftv1.Task
	err           error
	stopAfterFunc func() bool // unregisters the callback that bindContext has set on ctx
	span          trace.Span  // the submit's span, until the submit has a response; may be nil
}

// submitStage is the progress of one submit, and of its task.
type submitStage uint8

const (
	submitQueued   submitStage = iota // not sent yet
	submitSent                        // sent, but without a response yet
	submitAccepted                    // accepted, but the task has not finished
	submitFinished
)

// SubmitAsync starts to submit a task and returns immediately. The Handle tracks the task until the
// task finishes or ctx is done. Cancelling ctx does not cancel the task.
//
// Handles are cheap, because their submits share calls and their results share one stream.
// SubmitAsync does not limit the number of tasks in flight. Use [Client.RunAll] if you need such a
// limit.
func (c *Client) SubmitAsync(ctx context.Context, t Task) *Handle {
	h := newHandle(t, 0, nil)
	c.startSubmit(ctx, h)
	return h
}

func newHandle(t Task, inputIndex int, finishedCh chan<- *Handle) *Handle {
	return &Handle{task: t, inputIndex: inputIndex, finishedCh: finishedCh, accepted: make(chan struct{}), done: make(chan struct{})}
}

func (c *Client) startSubmit(ctx context.Context, h *Handle) {
	if ctx.Err() != nil {
		h.finish(nil, context.Cause(ctx))
		return
	}
	h.ctx = ctx
	h.task.SubmittedBy = h.task.submitterID(ctx)
	payloadBytes, needsOwnCall := len(h.task.Payload), h.task.mayHaveBlobs()
	if _, span := c.startSpan(ctx); span != nil {
		h.span = span
		h.task.joinTrace(span)
	}
	switch {
	case !c.bindContext(ctx, h):
	case needsOwnCall:
		c.batcher.submitSeparately(h)
	default:
		c.batcher.submit(h, payloadBytes)
	}
}

// bindContext arranges for h to finish when ctx is done. It returns false if h has already
// finished.
func (c *Client) bindContext(ctx context.Context, h *Handle) bool {
	stop := context.AfterFunc(ctx, func() { c.abandon(h, context.Cause(ctx)) })
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopAfterFunc = stop
	return h.stage != submitFinished
}

// abandon finishes h with the error of its context, and stops watching its task. If the submit has
// been sent but has no response, the error matches ErrUncertain.
func (c *Client) abandon(h *Handle, cause error) {
	h.mu.Lock()
	if h.stage == submitSent {
		cause = fmt.Errorf("%w: %w", ErrUncertain, cause)
	}
	h.mu.Unlock()
	h.finish(nil, cause)
	if r, ok := h.Receipt(); ok {
		c.watcher.unwatch(r.ID, h)
	}
}

// markSent implements submitter.
func (h *Handle) markSent() (Task, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stage != submitQueued {
		return Task{}, false
	}
	h.stage = submitSent
	return h.task, true
}

func (h *Handle) callerContext() context.Context { return h.ctx }

func (h *Handle) reject(err error) { h.finish(nil, err) }

// accept records that the task is stored durably on a quorum.
func (h *Handle) accept(r Receipt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.receipt, h.task = r, Task{}
	if h.span != nil {
		endSpan(h.span, nil, tracing.Uint64Attribute(tracing.TaskKey, r.ID))
		h.span = nil
	}
	if h.stage != submitFinished {
		h.stage = submitAccepted
		close(h.accepted)
	}
}

// finish records the task's final record or an error, and wakes all waiters. Only the first call
// has an effect.
func (h *Handle) finish(record *taskraftv1.Task, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch h.stage {
	case submitFinished:
		return
	case submitQueued, submitSent:
		close(h.accepted)
		if h.span != nil {
			endSpan(h.span, err)
			h.span = nil
		}
	}
	if err == nil {
		err = Success(record)
	}
	h.stage = submitFinished
	h.record = record
	h.err = err
	h.task = Task{}
	if h.stopAfterFunc != nil {
		h.stopAfterFunc()
	}
	close(h.done)
	if h.finishedCh != nil {
		h.finishedCh <- h
	}
}

// Accepted returns a channel that is closed when the submit has succeeded or failed. Call
// [Handle.Receipt] to find out whether it has succeeded.
func (h *Handle) Accepted() <-chan struct{} { return h.accepted }

// Receipt returns the task's receipt. It returns false if the submit has failed or has no response
// yet. It does not block.
func (h *Handle) Receipt() (Receipt, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.receipt, h.receipt.ID != 0
}

// Done returns a channel that is closed when the task has finished, or when the Handle stops
// tracking it.
func (h *Handle) Done() <-chan struct{} { return h.done }

// Result waits until [Handle.Done] is closed, and returns the task's record without its payload.
// The error is nil if the task SUCCEEDED, and an [*EndedError] if it finished in another state. If
// the record is nil, the error comes from the submit or from the context.
func (h *Handle) Result() (*taskraftv1.Task, error) {
	select {
	case <-h.done:
	default: // only a Handle from SubmitAsync can be unfinished here, and it has its context
		defer handlerinfo.BeginTaskWait(h.ctx)()
		<-h.done
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record, h.err
}
