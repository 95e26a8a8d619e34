package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Future is a durable wait that has been started: a sleep, a signal, a child task, or a combination
// of them from [All]. A handler can start any number of futures, and wait for them with
// [Future.Get] or [Select]. A Future is valid only in the run of the handler that created it.
type Future[T any] struct {
	parts []*futurePart
	err   error // why the wait could not be started
	read  func(context.Context) (T, error)
}

// Waitable is a [*Future] of any type.
type Waitable interface {
	// Cancel abandons the wait. See [Future.Cancel].
	Cancel()
	partsOrError() ([]*futurePart, error)
}

// futurePart is a single wait within a Future. It is guarded by workflowRun.mu.
type futurePart struct {
	workflow  *workflowRun
	park      *taskraftv1.Park
	signal    *signalWait      // nil unless the wait is for a signal
	done      *taskraftv1.Step // the step that finished the wait; nil until the handler has received it
	position  int
	cancelled bool
	consumed  bool // the wait has been counted for ShouldRestart
}

// FailedFuture returns a Future that could not be started. Get and [Select] return err.
func FailedFuture[T any](err error) *Future[T] { return &Future[T]{err: err} }

// newFuture returns a Future for the wait p. Its result is the step that finishes the wait.
func (wf *workflowRun) newFuture(p *taskraftv1.Park) *Future[*taskraftv1.Step] {
	part := &futurePart{workflow: wf, park: p}
	return &Future[*taskraftv1.Step]{parts: []*futurePart{part}, read: func(context.Context) (*taskraftv1.Step, error) {
		wf.mu.Lock()
		defer wf.mu.Unlock()
		if part.done == nil {
			return nil, fmt.Errorf("wait for %q: %w", p.GetName(), context.Canceled)
		}
		return part.done, nil
	}}
}

func (f *Future[T]) partsOrError() ([]*futurePart, error) { return f.parts, f.err }

// Get waits until the wait has finished, and returns its result. It can be called repeatedly.
func (f *Future[T]) Get(ctx context.Context) (value T, err error) {
	if _, waitErr := selectAndRead(ctx, []Waitable{f}, func(ctx context.Context) { value, err = f.read(ctx) }); waitErr != nil {
		return value, waitErr
	}
	return value, err
}

// Cancel abandons a wait whose result the handler has not received. Get then returns
// context.Canceled.
//
// A child task is cancelled before the handler's next step runs. This takes a brief suspension.
// If no step follows, the child is cancelled when the calling
// task is next suspended or finishes.
func (f *Future[T]) Cancel() {
	for _, p := range f.parts {
		p.workflow.cancelPart(p)
	}
}

// Then returns a Future whose result is convert applied to the result of f. If f fails, convert is
// not called and the returned Future has the same error.
func Then[T, U any](f *Future[T], convert func(context.Context, T) (U, error)) *Future[U] {
	return &Future[U]{parts: f.parts, err: f.err, read: func(ctx context.Context) (U, error) {
		value, err := f.read(ctx)
		if err != nil {
			return *new(U), err
		}
		return convert(ctx, value)
	}}
}

// All returns a Future that finishes when all of the futures have finished. Its result lists their
// results in order, with zero values for the futures that failed, and its error joins their errors.
func All[T any](futures ...*Future[T]) *Future[[]T] {
	futures = slices.Clone(futures)
	all := &Future[[]T]{read: func(ctx context.Context) ([]T, error) {
		values := make([]T, len(futures))
		var failures []error
		for i, f := range futures {
			var err error
			if values[i], err = f.read(ctx); err != nil {
				failures = append(failures, err)
			}
		}
		return values, errors.Join(failures...)
	}}
	for _, f := range futures {
		if f.err != nil {
			return FailedFuture[[]T](f.err)
		}
		all.parts = append(all.parts, f.parts...)
	}
	return all
}
