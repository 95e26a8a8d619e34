package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const defaultMaxInFlight = 1000

// errStopped is the cancellation cause when the caller stops iterating over the results.
var errStopped = errors.New("the iteration was stopped")

// Ended is the result of one task of [Client.RunAll].
type Ended struct {
	Place int              // the task's position in the input, counted from 0
	ID    uint64           // 0 if the task was not accepted
	Task  *taskraftv1.Task // the record without the payload; nil if the task is not known to have finished
}

// RunOption configures [Client.RunAll].
type RunOption func(*runOptions)

type runOptions struct {
	maxInFlight int
	ordered     bool
}

// WithInFlight limits the number of tasks that are submitted but not finished. The default is
// 1,000. It also limits how far RunAll reads its input ahead of the results that you have consumed.
func WithInFlight(n int) RunOption {
	return func(o *runOptions) { o.maxInFlight = max(n, 1) }
}

// WithOrder yields the results in the order of the input. A slow task then also delays the submit
// of tasks that come more than the [WithInFlight] limit after it in the input.
func WithOrder() RunOption {
	return func(o *runOptions) { o.ordered = true }
}

// RunAll submits the tasks of an iterator, and iterates over their results in the order in which
// they finish. Each task has its own error, which does not affect the other tasks. The error is nil
// if the task SUCCEEDED, and an [*EndedError] if it finished in another state. Any other error
// explains why the task's outcome is unknown.
//
// When ctx is done, RunAll stops reading tasks and yields the tasks in flight with the context's
// error. If you break out of the loop, submitted tasks keep running, and RunAll releases its
// resources. It reads the input in a separate goroutine, and waits for that goroutine before it
// returns.
func (c *Client) RunAll(ctx context.Context, tasks iter.Seq[Task], opts ...RunOption) iter.Seq2[Ended, error] {
	return c.TryAll(ctx, func(yield func(Task, error) bool) {
		for t := range tasks {
			if !yield(t, nil) {
				return
			}
		}
	}, opts...)
}

// TryAll is like [Client.RunAll], for an input that can yield errors in place of tasks. Each such
// error is yielded as the result for its position in the input.
func (c *Client) TryAll(ctx context.Context, tasks iter.Seq2[Task, error], opts ...RunOption) iter.Seq2[Ended, error] {
	return c.runAll(ctx, opts, func(r *runAllIteration) {
		for t, err := range tasks {
			h := r.nextHandle(t)
			switch {
			case h == nil:
				return
			case err != nil:
				h.finish(nil, err)
			default:
				c.startSubmit(r.ctx, h)
			}
		}
	})
}

// WaitAll is like [Client.RunAll] for tasks that already exist, such as the tasks of a batch. It waits for all of
// them on one stream.
func (c *Client) WaitAll(ctx context.Context, ids iter.Seq[uint64], opts ...RunOption) iter.Seq2[Ended, error] {
	return c.runAll(ctx, opts, func(r *runAllIteration) {
		for id := range ids {
			h := r.nextHandle(Task{})
			if h == nil {
				return
			}
			h.accept(Receipt{ID: id})
			if c.closeCtx.Err() != nil {
				h.finish(nil, errClosed)
			} else if c.bindContext(r.ctx, h) {
				c.watcher.watch([]*Handle{h})
			}
		}
	})
}

// runAll calls start in a separate goroutine, and yields the results of the handles that start
// creates with nextHandle.
func (c *Client) runAll(ctx context.Context, opts []RunOption, start func(*runAllIteration)) iter.Seq2[Ended, error] {
	o := runOptions{maxInFlight: defaultMaxInFlight}
	for _, opt := range opts {
		opt(&o)
	}
	return func(yield func(Ended, error) bool) {
		ctx, stop := context.WithCancelCause(withoutCallTimeout(ctx))
		r := &runAllIteration{ctx: ctx, ordered: o.ordered, finished: make(chan *Handle, o.maxInFlight), inFlight: make(chan struct{}, o.maxInFlight), inputTotal: make(chan int, 1)}
		var reader sync.WaitGroup
		defer reader.Wait()
		defer stop(errStopped)
		reader.Go(func() {
			defer func() { r.inputTotal <- r.numHandles }()
			start(r)
		})
		r.collect(func(e Ended, err error) bool {
			var loadErr error
			e.Task, loadErr = c.loadFinalResult(ctx, e.Task)
			return yield(e, cmp.Or(err, loadErr))
		})
	}
}

// runAllIteration holds the state of one RunAll, TryAll or WaitAll iteration.
type runAllIteration struct {
	ctx        context.Context
	ordered    bool
	finished   chan *Handle  // has capacity for all handles in flight
	inFlight   chan struct{} // semaphore with one element for each handle in flight
	numHandles int           // number of handles created; owned by the goroutine that reads the input
	// inputTotal receives the total number of handles when the input is exhausted.
	inputTotal chan int
}

// nextHandle waits until the in-flight limit allows another task, and returns the handle for the
// next input position. It returns nil if the iteration has stopped.
func (r *runAllIteration) nextHandle(t Task) *Handle {
	select {
	case r.inFlight <- struct{}{}:
	case <-r.ctx.Done():
	}
	if r.ctx.Err() != nil {
		return nil
	}
	r.numHandles++
	return newHandle(t, r.numHandles-1, r.finished)
}

// collect yields the results of finished handles, until the input is exhausted and all its results
// have been yielded.
func (r *runAllIteration) collect(yield func(Ended, error) bool) {
	inputTotal := r.inputTotal
	outOfOrder := make(map[int]*Handle) // keyed by input position
	for yielded, total := 0, -1; total < 0 || yielded < total; {
		endWait := handlerinfo.BeginTaskWait(r.ctx)
		select {
		case total = <-inputTotal:
			endWait()
			inputTotal = nil
		case h := <-r.finished:
			endWait()
			if r.ordered && h.inputIndex != yielded {
				outOfOrder[h.inputIndex] = h
				continue
			}
			for ; h != nil; h = outOfOrder[yielded] {
				delete(outOfOrder, yielded)
				yielded++
				<-r.inFlight
				receipt, _ := h.Receipt()
				record, err := h.Result()
				if !yield(Ended{Place: h.inputIndex, ID: receipt.ID, Task: record}, err) {
					return
				}
			}
		}
	}
}
