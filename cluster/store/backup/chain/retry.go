package chain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// ErrUnavailable means that the store is unreachable, overloaded or failing. The error says nothing
// about the stored files, and the same request may succeed later.
var ErrUnavailable = errors.New("the backup store is unavailable")

const (
	minRetryDelay = 250 * time.Millisecond
	maxRetryDelay = 10 * time.Second
	// minStallTimeout gives the last request before Repository.OutageTimeout a chance.
	minStallTimeout = time.Second
)

// stallTimeout returns how long a request may deliver nothing, if the caller has waited for the store
// since start.
func (r Repository) stallTimeout(start time.Time) time.Duration {
	if r.OutageTimeout == 0 {
		return requestTimeout
	}
	return min(max(r.OutageTimeout-time.Since(start), minStallTimeout), requestTimeout)
}

// cancelOnStall cancels a request after timeout. The caller must stop the timer, or reset it after progress.
func cancelOnStall(timeout time.Duration, cancel context.CancelCauseFunc) *time.Timer {
	return time.AfterFunc(timeout, func() {
		cancel(fmt.Errorf("%w: no data for %v", ErrUnavailable, timeout.Round(time.Second)))
	})
}

// retry calls read with exponential backoff while it returns ErrUnavailable, until r.OutageTimeout
// has passed since start. It returns the last result of read, or the cause of ctx.
func (r Repository) retry(ctx context.Context, start time.Time, read func(stallTimeout time.Duration) error) error {
	for delay := minRetryDelay; ; delay = min(2*delay, maxRetryDelay) {
		err := read(r.stallTimeout(start))
		remaining := r.OutageTimeout - time.Since(start)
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
