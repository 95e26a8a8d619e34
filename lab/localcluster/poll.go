package localcluster

import (
	"context"
	"fmt"
	"time"
)

// Poll calls ready every interval until it returns true. If ctx is done first, Poll returns an
// error that includes the description of the awaited condition.
func Poll(ctx context.Context, interval time.Duration, description string, ready func() bool) error {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for !ready() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait until %s: %w", description, context.Cause(ctx))
		case <-ticker.C:
		}
	}
	return nil
}
