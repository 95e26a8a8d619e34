package task

import (
	"context"
	"iter"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Ended is the result of one task of [Definition.RunAll].
type Ended[Out any] struct {
	Place int    // the task's position in the input, counted from 0
	ID    uint64 // 0 if the task was not accepted
	Out   Out    // the handler's return value, if the task succeeded
}

// RunAll submits a task for each input, and iterates over the results in the order in which the
// tasks finish. It is the typed form of client.Client.RunAll. An encoding or decoding error affects
// only the input that caused it.
func (d *Definition[In, Out]) RunAll(ctx context.Context, c *client.Client, inputs iter.Seq[In], opts ...client.RunOption) iter.Seq2[Ended[Out], error] {
	tasks := func(yield func(client.Task, error) bool) {
		for in := range inputs {
			if !yield(d.Task(in)) {
				return
			}
		}
	}
	return func(yield func(Ended[Out], error) bool) {
		for e, err := range c.TryAll(ctx, tasks, opts...) {
			ended := Ended[Out]{Place: e.Place, ID: e.ID}
			if err == nil {
				ended.Out, err = d.Result(e.Task)
			}
			if !yield(ended, err) {
				return
			}
		}
	}
}

// Future tracks an asynchronous submit and its typed result.
type Future[Out any] struct {
	*client.Handle
	decodeResult func(*taskraftv1.Task) (Out, error)
}

// SubmitAsync starts to submit a task and returns immediately. It is the typed form of
// client.Client.SubmitAsync, and fails only if the input cannot be encoded.
func (d *Definition[In, Out]) SubmitAsync(ctx context.Context, c *client.Client, in In, opts ...Option) (*Future[Out], error) {
	t, err := d.Task(in, opts...)
	if err != nil {
		return nil, err
	}
	return &Future[Out]{c.SubmitAsync(ctx, t), d.Result}, nil
}

// Out waits until the Done channel is closed, and returns the handler's result or an error.
func (f *Future[Out]) Out() (Out, error) {
	t, err := f.Result()
	if err != nil {
		var zero Out
		return zero, err
	}
	return f.decodeResult(t)
}
