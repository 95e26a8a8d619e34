package task

import (
	"context"
	"fmt"

	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/worker"
)

// Call submits a child task from a handler, and waits for its result without occupying a slot. name
// identifies the call among the calling task's steps.
//
// If the child does not succeed, the error is a *worker.CallError, which the handler may deal with
// itself. See worker.CallTask.
func (d *Definition[In, Out]) Call(ctx context.Context, name string, in In, opts ...Option) (Out, error) {
	return d.Start(ctx, name, in, opts...).Get(ctx)
}

// Start is like [Definition.Call], but returns a future, so that several child tasks can run
// concurrently. See worker.Select and worker.All.
func (d *Definition[In, Out]) Start(ctx context.Context, name string, in In, opts ...Option) *worker.Future[Out] {
	t, err := d.Task(in, opts...)
	if err != nil {
		return worker.FailedFuture[Out](worker.Permanent(handlerinfo.Redact(ctx, err)))
	}
	return d.decodeFuture(name, worker.StartTask(ctx, name, t.Spec()))
}

// FanOut starts a child task for each input. At most limit of them run concurrently, and 0 means no
// limit. The future completes when all child tasks have finished, and has their results in the
// order of the inputs. See worker.All for its error.
func (d *Definition[In, Out]) FanOut(ctx context.Context, name string, inputs []In, limit int, opts ...Option) *worker.Future[[]Out] {
	specs := make([]*taskraftv1.TaskSpec, len(inputs))
	for i, in := range inputs {
		t, err := d.Task(in, opts...)
		if err != nil {
			return worker.FailedFuture[[]Out](worker.Permanent(handlerinfo.Redact(ctx, err)))
		}
		specs[i] = t.Spec()
	}
	futures := make([]*worker.Future[Out], len(inputs))
	for i, f := range worker.StartTasks(ctx, name, specs, limit) {
		futures[i] = d.decodeFuture(name, f)
	}
	return worker.All(futures...)
}

func (d *Definition[In, Out]) decodeFuture(name string, f *worker.Future[worker.Result]) *worker.Future[Out] {
	return worker.Then(f, func(ctx context.Context, res worker.Result) (out Out, err error) {
		if err := decode(d.codec, res.ContentType, res.Data, &out); err != nil {
			return out, worker.Permanent(fmt.Errorf("read the result of call %q: %w", name, handlerinfo.Redact(ctx, err)))
		}
		return out, nil
	})
}

// Restart runs the handler again with a new input and an empty history (continue-as-new). It returns
// only if it fails. d must be the handler's own Definition. See
// worker.Restart.
func (d *Definition[In, Out]) Restart(ctx context.Context, in In) error {
	if t := worker.TaskOf(ctx); t != nil && t.Kind != d.kind {
		return worker.Permanent(fmt.Errorf("a task of kind %s cannot restart as kind %s", t.Kind, d.kind))
	}
	t, err := d.Task(in)
	if err != nil {
		return worker.Permanent(handlerinfo.Redact(ctx, err))
	}
	return worker.Restart(ctx, t.Payload, t.ContentType)
}
