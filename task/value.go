package task

import (
	"context"
	"iter"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

// Target names a task by its id or by its unique key.
type Target struct {
	ID        uint64
	UniqueKey string
}

// Value is the name of a value that workflows publish, with its type:
//
//	var Status = task.Value[string]("status")
type Value[T any] string

// Publish is worker.Publish for this value.
func (name Value[T]) Publish(ctx context.Context, value T) error {
	return worker.Publish(ctx, string(name), value)
}

// Get returns a task's latest value, or client.ErrNoValue.
func (name Value[T]) Get(ctx context.Context, c *client.Client, target Target) (T, error) {
	return decodeValue[T](c.Value(ctx, name.toQuery(target)))
}

// Await is like [Value.Get], but waits until the task has published the value or has finished.
func (name Value[T]) Await(ctx context.Context, c *client.Client, target Target) (T, error) {
	return decodeValue[T](c.AwaitValue(ctx, name.toQuery(target)))
}

// Watch yields the value and then each newer one, until the task has finished.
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
	return client.ValueQuery{Task: target.ID, UniqueKey: target.UniqueKey, Name: string(name)}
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

// Ask sends a request to the task that to names, and returns the answer. It sets to.Name and to.Value. See
// client.Client.Ask.
func (name Request[In, Out]) Ask(ctx context.Context, c *client.Client, to client.Signal, in In) (Out, error) {
	to.Name, to.Value = string(name), in
	return decodeValue[Out](c.Ask(ctx, to))
}

// Next is worker.NextRequest for this request. A timeout of 0 means none.
func (name Request[In, Out]) Next(ctx context.Context, timeout time.Duration) *worker.Future[worker.Request[In, Out]] {
	return worker.NextRequest[In, Out](ctx, string(name), timeout)
}
