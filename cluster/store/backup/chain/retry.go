package chain

import (
	"context"
	"errors"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// ErrUnavailable means that the store is unreachable, overloaded or failing. The error says nothing
// about the stored files, and the same request may succeed later.
var ErrUnavailable = errors.New("the backup store is unavailable")

const (
	minRetryDelay = 250 * time.Millisecond
	maxRetryDelay = 10 * time.Second
)

// retry calls read with exponential backoff while it returns ErrUnavailable, for up to
// r.OutageTimeout. It returns the last result of read, or the cause of ctx.
func (r Repository) retry(ctx context.Context, read func() error) error {
	deadline := time.Now().Add(r.OutageTimeout)
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		err := read()
		remaining := time.Until(deadline)
		if !errors.Is(err, ErrUnavailable) || remaining <= 0 || ctx.Err() != nil {
			return err
		}
		if r.OnRetry != nil {
			r.OnRetry(err)
		}
		if err := sleep.For(ctx, min(delay, remaining)); err != nil {
			return err
		}
	}
}
