package task

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/calls/handlerinfo"
	"github.com/taskraft/taskraft/worker"
)

// Target identifies a task, either by its id or by its unique key.
type Target struct {
	ID        uint64
	UniqueKey string
	Scope     client.KeyScope // selects among the queues and kinds that use UniqueKey
}

// Value is the name of a value that workflows publish, with its type:
//
//	var Status = task.Value[string]("status")
type Value[T any] string

// Publish publishes value under this name, from a handler. It is the typed form of worker.Publish.
func (name Value[T]) Publish(ctx context.Context, value T) error {
	return worker.Publish(ctx, string(name), value)
}

// Get returns the latest value that a task has published under this name. If there is none, it
// fails with client.ErrNoValue.
func (name Value[T]) Get(ctx context.Context, c *client.Client, target Target) (T, error) {
	return decodeValue[T](c.Value(ctx, name.toQuery(target)))
}

// Await is like [Value.Get], but waits until the task has published the value or has finished.
func (name Value[T]) Await(ctx context.Context, c *client.Client, target Target) (T, error) {
	return decodeValue[T](c.AwaitValue(ctx, name.toQuery(target)))
}

// Watch yields the published value and then each newer version, until the task has finished. It is
// the typed form of client.Client.WatchValue.
func (name Value[T]) Watch(ctx context.Context, c *client.Client, target Target) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for v, err := range c.WatchValue(ctx, name.toQuery(target)) {
			if !yield(decodeValue[T](v, err)) {
				return
			}
		}
	}
}

func (name Value[T]) toQuery(target Target) client.ValueQuery {
	return client.ValueQuery{Task: target.ID, UniqueKey: target.UniqueKey, Scope: target.Scope, Name: string(name)}
}

func decodeValue[T any](v client.Value, err error) (T, error) {
	var out T
	if err == nil {
		err = v.Decode(&out)
	}
	return out, err
}

// Request is the name of a request that workflows answer, with the types of its input and its answer:
//
//	var AddItem = task.Request[Item, Cart]("add")
type Request[In, Out any] string

// Ask sends a request with the input in, and returns the handler's answer. to selects the task and
// sets the options, and its Name and Value are ignored. See client.Client.Ask.
func (name Request[In, Out]) Ask(ctx context.Context, c *client.Client, to client.Signal, in In) (Out, error) {
	to.Name, to.Value = string(name), in
	return decodeValue[Out](c.Ask(ctx, to))
}

// Keys encrypts requests and decrypts their answers. *sealed.Keys implements it.
type Keys interface {
	SealSignal(client.Signal) (client.Signal, error)
	OpenValue(client.Value) (client.Value, error)
}

// AskSealed is like [Request.Ask] for an encrypted workflow. It encrypts the input and to.Start, and
// decrypts the answer.
func (name Request[In, Out]) AskSealed(ctx context.Context, c *client.Client, keys Keys, to client.Signal, in In) (Out, error) {
	var out Out
	to.Name, to.Value = string(name), in
	request, err := keys.SealSignal(to)
	if err != nil {
		return out, err
	}
	answer, err := c.Ask(ctx, request)
	if err != nil {
		return out, err
	}
	answer, err = keys.OpenValue(answer)
	if err != nil {
		return out, err
	}
	if err := answer.Decode(&out); err != nil { // the caller may be a handler, whose errors are stored
		return out, fmt.Errorf("decode the answer of task %d: %w", answer.Task, handlerinfo.Redacted(err))
	}
	return out, nil
}

// Next returns a future for the next request with this name, for use in a handler. It is the typed
// form of worker.NextRequest. A timeout of 0 means no timeout.
func (name Request[In, Out]) Next(ctx context.Context, timeout time.Duration) *worker.Future[worker.Request[In, Out]] {
	return worker.NextRequest[In, Out](ctx, string(name), timeout)
}
