package task

import (
	"context"
	"fmt"
	"reflect"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Task returns the client.Task that Submit would submit, for use with SubmitMany, batches and
// schedules. It returns an error if the handler would receive a different value than in, such as a
// struct without its unexported fields.
func (d *Definition[In, Out]) Task(in In, opts ...Option) (client.Task, error) {
	var t client.Task
	for _, set := range d.opts {
		set.apply(&t)
	}
	for _, set := range opts {
		set.apply(&t)
	}
	if (t.Kind != "" && t.Kind != d.kind) || len(t.Payload) > 0 {
		return t, fmt.Errorf("an option sets the kind or the payload of a task of kind %s, which come from its definition and its input", d.kind)
	}
	payload, err := d.codec.Marshal(in)
	if _, isJSON := d.codec.(jsonCodec); isJSON && err == nil {
		err = checkJSONInput(reflect.ValueOf(&in).Elem())
	}
	if err != nil {
		return t, fmt.Errorf("encode the payload of a task of kind %s: %w", d.kind, err)
	}
	t.Kind = d.kind
	t.Payload = payload
	t.ContentType = d.codec.ContentType()
	return t, nil
}

// Submit submits (enqueues) one task. If it returns nil, the task is stored durably on a quorum.
func (d *Definition[In, Out]) Submit(ctx context.Context, c *client.Client, in In, opts ...Option) (client.Receipt, error) {
	t, err := d.Task(in, opts...)
	if err != nil {
		return client.Receipt{}, err
	}
	return c.Submit(ctx, t)
}

// SignalWithStart sends a signal to the unfinished task that has s.UniqueKey. If there is no such
// task, it atomically submits one with this input and key, and sends the signal to it. It returns
// the id of the task that receives the signal.
//
// If the task succeeds without having received the signal, a new task with the same input gets it. If
// the task is DEAD, it keeps its key, and the call fails until the task is retried or deleted.
func (d *Definition[In, Out]) SignalWithStart(ctx context.Context, c *client.Client, s client.Signal, in In, opts ...Option) (uint64, error) {
	t, err := d.Task(in, opts...)
	if err != nil {
		return 0, err
	}
	s.Start = &t
	return c.SendSignal(ctx, s)
}

// Wait waits until the task has finished, and returns its handler's result. If the task did not
// succeed, the error is a *client.EndedError.
func (d *Definition[In, Out]) Wait(ctx context.Context, c *client.Client, id uint64) (Out, error) {
	t, err := c.Wait(ctx, id)
	if err != nil {
		var zero Out
		return zero, err
	}
	return d.Result(t)
}

// Run submits one task and waits for its result.
func (d *Definition[In, Out]) Run(ctx context.Context, c *client.Client, in In, opts ...Option) (Out, error) {
	r, err := d.Submit(ctx, c, in, opts...)
	if err != nil {
		var zero Out
		return zero, err
	}
	return d.Wait(ctx, c, r.ID)
}

// Result decodes the handler's result from the record of a finished task. If the task did not
// succeed, the error is a *client.EndedError. The text of an error does not quote the result,
// which may have been decrypted.
func (d *Definition[In, Out]) Result(t *taskraftv1.Task) (Out, error) {
	var out Out
	if err := client.Success(t); err != nil {
		return out, err
	}
	if t.GetResultRestricted() && reflect.TypeFor[Out]().Size() > 0 {
		return out, fmt.Errorf("read the result of task %d: the token lacks the role read on its queue", t.GetId())
	}
	if t.GetResultBlob() != "" {
		return out, fmt.Errorf("read the result of task %d: it is a large value that retention has removed, or that Client.Load has not downloaded", t.GetId())
	}
	if err := checkContentType(d.codec, t.GetResultContentType()); err != nil {
		return out, fmt.Errorf("read the result of task %d: %w", t.GetId(), err)
	}
	if err := decode(d.codec, "", t.GetResult(), &out); err != nil {
		return out, fmt.Errorf("read the result of task %d: %w", t.GetId(), handlerinfo.WithoutData(err))
	}
	return out, nil
}
