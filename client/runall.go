package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

const defaultInFlight = 1000

// errStopped is the cause when the iteration over results was left.
var errStopped = errors.New("the iteration was stopped")

// Ended is the result of one task of [Client.RunAll].
type Ended struct {
	Place int              // the task's position in the input, from 0
	ID    uint64           // 0 if the task was not accepted
	Task  *taskraftv1.Task // the record without the payload; nil if the task is not known to have finished
}

// RunOption configures [Client.RunAll].
type RunOption func(*runOptions)

type runOptions struct {
	inFlight int
	ordered  bool
}

// WithInFlight limits the number of tasks that are submitted but not finished. The default is
// 1,000. It also limits how far RunAll reads ahead of the results that you have consumed.
func WithInFlight(n int) RunOption {
	return func(o *runOptions) { o.inFlight = max(n, 1) }
}

// WithOrder yields the results in the order of the input. A slow task then also holds back the tasks that are
// more than [WithInFlight] places behind it.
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
// error becomes the result for its position.
func (c *Client) TryAll(ctx context.Context, tasks iter.Seq2[Task, error], opts ...RunOption) iter.Seq2[Ended, error] {
	return c.runAll(ctx, opts, func(r *run) {
		for t, err := range tasks {
			h := r.next(t)
			switch {
			case h == nil:
				return
			case err != nil:
				h.finish(nil, err)
			default:
				c.begin(r.ctx, h)
			}
		}
	})
}

// WaitAll is like [Client.RunAll] for tasks that already exist, such as the tasks of a batch. It waits for all of
// them on one stream.
func (c *Client) WaitAll(ctx context.Context, ids iter.Seq[uint64], opts ...RunOption) iter.Seq2[Ended, error] {
	return c.runAll(ctx, opts, func(r *run) {
		for id := range ids {
			h := r.next(Task{})
			if h == nil {
				return
			}
			h.accept(Receipt{ID: id})
			if c.life.Err() != nil {
				h.finish(nil, errClosed)
			} else if c.bind(r.ctx, h) {
				c.watches.watch([]*Handle{h})
			}
		}
	})
}

// runAll yields the results of the handles that start begins.
func (c *Client) runAll(ctx context.Context, opts []RunOption, start func(*run)) iter.Seq2[Ended, error] {
	o := runOptions{inFlight: defaultInFlight}
	for _, opt := range opts {
		opt(&o)
	}
	return func(yield func(Ended, error) bool) {
		ctx, stop := context.WithCancelCause(untimed(ctx))
		r := &run{ctx: ctx, ordered: o.ordered, ended: make(chan *Handle, o.inFlight), room: make(chan struct{}, o.inFlight), read: make(chan int, 1)}
		var reader sync.WaitGroup
		defer reader.Wait()
		defer stop(errStopped)
		reader.Go(func() {
			defer func() { r.read <- r.begun }()
			start(r)
		})
		r.collect(func(e Ended, err error) bool {
			var unread error
			e.Task, unread = c.withResult(ctx, e.Task)
			return yield(e, cmp.Or(err, unread))
		})
	}
}

// run is one RunAll.
type run struct {
	ctx     context.Context
	ordered bool
	ended   chan *Handle  // as many as can be in flight
	room    chan struct{} // holds a token for each in flight
	begun   int           // belongs to the goroutine that reads the input
	read    chan int      // how many there were, at the end of the input
}

// next waits for room, and returns the handle for the next place. It returns nil if the run has stopped.
func (r *run) next(t Task) *Handle {
	select {
	case r.room <- struct{}{}:
	case <-r.ctx.Done():
	}
	if r.ctx.Err() != nil {
		return nil
	}
	r.begun++
	return newHandle(t, r.begun-1, r.ended)
}

// collect yields what ends until everything has.
func (r *run) collect(yield func(Ended, error) bool) {
	read := r.read
	early := make(map[int]*Handle) // by place
	for n, all := 0, -1; all < 0 || n < all; {
		select {
		case all = <-read:
			read = nil
		case h := <-r.ended:
			if r.ordered && h.place != n {
				early[h.place] = h
				continue
			}
			for ; h != nil; h = early[n] {
				delete(early, n)
				n++
				<-r.room
				receipt, _ := h.Receipt()
				record, err := h.Result()
				if !yield(Ended{Place: h.place, ID: receipt.ID, Task: record}, err) {
					return
				}
			}
		}
	}
}
