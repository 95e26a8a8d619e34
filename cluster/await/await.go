package await

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// Writer ends a long write with its context.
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

// Future waits for a Raft future, which may never resolve, or for ctx.
func Future(ctx context.Context, f raft.Future) error { return Call(ctx, f.Error) }

// Call waits for what may never return, or for ctx.
func Call(ctx context.Context, call func() error) error {
	_, err := Value(ctx, func() (struct{}, error) { return struct{}{}, call() })
	return err
}

// Value is Call for a call with a result, which is left behind with it when ctx ends.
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

// Sleep waits d, or returns false when ctx ended.
func Sleep(ctx context.Context, d time.Duration) bool {
	return sleep.For(ctx, d) == nil
}
