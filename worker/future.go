package worker

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Future is a durable wait that has been started: a sleep, a signal, a child task, or all of
// several. Start any number of them, and wait with [Future.Get] or [Select]. A Future is valid only
// in the run of the handler that made it.
type Future[T any] struct {
	parts []*futurePart
	err   error // why it could not be started
	read  func(context.Context) (T, error)
}

// Waitable is a [*Future] of any type.
type Waitable interface {
	// Cancel gives the wait up. See [Future.Cancel].
	Cancel()
	waitParts() ([]*futurePart, error)
}

// futurePart is one wait of a Future. It is guarded by history.mu.
type futurePart struct {
	history   *history
	park      *taskraftv1.Park
	signal    *signalWait      // nil for the other kinds
	done      *taskraftv1.Step // nil until the handler has got it
	position  int
	cancelled bool
	awaited   bool // a goroutine is blocked for it
}

// FailedFuture returns a Future that could not be started. Get and [Select] return err.
func FailedFuture[T any](err error) *Future[T] { return &Future[T]{err: err} }

// newFuture returns the Future of the step that ends a wait.
func (h *history) newFuture(p *taskraftv1.Park) *Future[*taskraftv1.Step] {
	part := &futurePart{history: h, park: p}
	return &Future[*taskraftv1.Step]{parts: []*futurePart{part}, read: func(context.Context) (*taskraftv1.Step, error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if part.done == nil {
			return nil, fmt.Errorf("wait for %q: %w", p.GetName(), context.Canceled)
		}
		return part.done, nil
	}}
}

func (f *Future[T]) waitParts() ([]*futurePart, error) { return f.parts, f.err }

// Get returns the result. If the wait has not ended, it blocks or returns [ErrParked], which the handler
// must return. Get can be called repeatedly.
func (f *Future[T]) Get(ctx context.Context) (value T, err error) {
	if _, waitErr := selectAndRead(ctx, []Waitable{f}, func(ctx context.Context) { value, err = f.read(ctx) }); waitErr != nil {
		return value, waitErr
	}
	return value, err
}

// Cancel gives up a wait whose result the handler has not got, and Get then returns
// context.Canceled. A child task is cancelled before the next step runs, which returns [ErrParked]
// once for that, or else when the calling task is next suspended or finishes.
func (f *Future[T]) Cancel() {
	for _, p := range f.parts {
		p.history.cancelPart(p)
	}
}

// Then returns a Future whose result is that of f, converted. If f fails, convert is not called.
func Then[T, U any](f *Future[T], convert func(context.Context, T) (U, error)) *Future[U] {
	return &Future[U]{parts: f.parts, err: f.err, read: func(ctx context.Context) (U, error) {
		value, err := f.read(ctx)
		if err != nil {
			return *new(U), err
		}
		return convert(ctx, value)
	}}
}

// All returns a Future that ends when all of the futures have ended. Its result has their results
// in order, with zero values for those that failed, and its error joins their errors.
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
