package await

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// Writer makes a long series of writes cancellable. It passes each write on to To, and fails once
// Ctx is done.
type Writer struct {
	Ctx context.Context
	To  io.Writer
}

// Write implements io.Writer.
func (w Writer) Write(p []byte) (int, error) {
	if err := w.Ctx.Err(); err != nil {
		return 0, err
	}
	return w.To.Write(p)
}

// Future waits until a Raft future resolves or ctx is done. Some futures never resolve.
func Future(ctx context.Context, f raft.Future) error { return Call(ctx, f.Error) }

// Call runs call on a new goroutine, and waits until it returns or ctx is done.
func Call(ctx context.Context, call func() error) error {
	_, err := Value(ctx, func() (struct{}, error) { return struct{}{}, call() })
	return err
}

// Value is like [Call] for a function that has a result. If ctx is done first, the function keeps
// running and its result is discarded.
func Value[T any](ctx context.Context, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	done := make(chan result, 1)
	go func() {
		value, err := call()
		done <- result{value, err}
	}()
	select {
	case r := <-done:
		return r.value, r.err
	case <-ctx.Done():
		var zero T
		return zero, ctx.Err()
	}
}

// Sleep waits for d and returns true. It returns false if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) bool {
	return sleep.For(ctx, d) == nil
}
