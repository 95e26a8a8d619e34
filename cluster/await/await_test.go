package await

import (
	"context"
	"errors"
	"testing"
)

// A call that never returns, such as one into a failed log, does not block a caller whose context
// is cancelled.
func TestValueAbandonsHungCall(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	stuck := make(chan struct{})
	defer close(stuck)
	cancel()
	if _, err := Value(ctx, func() (int, error) { <-stuck; return 1, nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
