package client

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"go.opentelemetry.io/otel/trace"

	"github.com/taskraft/taskraft/internal/calls/tracing"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

var errClosed = errors.New("the client is closed")

// Handle tracks an asynchronous submit and the resulting task. It is safe for concurrent use.
type Handle struct {
	task       Task
	ctx        context.Context // the caller's
	inputIndex int             // in RunAll's input
	finishedCh chan<- *Handle  // RunAll's; has room; nil: the Handle is SubmitAsync's
	accepted   chan struct{}
	done       chan struct{}

	mu            sync.Mutex
	stage         submitStage
	receipt       Receipt
	record        *taskraftv1.Task
	err           error
	stopAfterFunc func() bool // ends the watch over the context
	span          trace.Span  // of the submit, until it is answered; nil: none
}

type submitStage uint8

const (
	stageQueued   submitStage = iota // not sent
	stageSent                        // not answered
	stageAccepted                    // accepted, not ended
	stageFinished
)

// SubmitAsync starts to submit a task and returns immediately. The Handle tracks the task until it
// finishes or ctx is done. Cancelling ctx does not cancel the task.
//
// Handles are cheap, because their submits share calls and their results share one stream.
// SubmitAsync does not limit their number. [Client.RunAll] does.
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

// bindContext makes the handle finish when ctx is done. It returns false if the handle has already finished.
func (c *Client) bindContext(ctx context.Context, h *Handle) bool {
	stop := context.AfterFunc(ctx, func() { c.abandon(h, context.Cause(ctx)) })
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopAfterFunc = stop
	return h.stage != stageFinished
}

// abandon finishes a handle whose context has ended.
func (c *Client) abandon(h *Handle, cause error) {
	h.mu.Lock()
	if h.stage == stageSent {
		cause = fmt.Errorf("%w: %w", ErrUncertain, cause)
	}
	h.mu.Unlock()
	h.finish(nil, cause)
	if r, ok := h.Receipt(); ok {
		c.watcher.unwatch(r.ID, h)
	}
}

// markSent returns the task if it is still to be sent, which it is from now on.
func (h *Handle) markSent() (Task, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stage != stageQueued {
		return Task{}, false
	}
	h.stage = stageSent
	return h.task, true
}

func (h *Handle) callerContext() context.Context { return h.ctx }

func (h *Handle) reject(err error) { h.finish(nil, err) }

// accept notes that the task is on a majority's disks.
func (h *Handle) accept(r Receipt) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.receipt, h.task = r, Task{}
	if h.span != nil {
		endSpan(h.span, nil, tracing.Uint64Attribute(tracing.TaskKey, r.ID))
		h.span = nil
	}
	if h.stage != stageFinished {
		h.stage = stageAccepted
		close(h.accepted)
	}
}

// finish notes the end, once.
func (h *Handle) finish(record *taskraftv1.Task, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch h.stage {
	case stageFinished:
		return
	case stageQueued, stageSent:
		close(h.accepted)
		if h.span != nil {
			endSpan(h.span, err)
			h.span = nil
		}
	}
	if err == nil {
		err = Success(record)
	}
	h.stage, h.record, h.err, h.task = stageFinished, record, err, Task{}
	if h.stopAfterFunc != nil {
		h.stopAfterFunc()
	}
	close(h.done)
	if h.finishedCh != nil {
		h.finishedCh <- h
	}
}

// Accepted returns a channel that is closed when the submit has succeeded or failed.
// [Handle.Receipt] tells which.
func (h *Handle) Accepted() <-chan struct{} { return h.accepted }

// Receipt returns the task's receipt, and whether there is one yet.
func (h *Handle) Receipt() (Receipt, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.receipt, h.receipt.ID != 0
}

// Done returns a channel that is closed when the task has finished, or when the Handle stops
// tracking it.
func (h *Handle) Done() <-chan struct{} { return h.done }

// Result waits for Done and returns the task's record, without its payload. The error is nil if the
// task SUCCEEDED, and an [*EndedError] if it finished in another state. If there is no record, the
// error is that of the submit or of the context.
func (h *Handle) Result() (*taskraftv1.Task, error) {
	<-h.done
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.record, h.err
}
