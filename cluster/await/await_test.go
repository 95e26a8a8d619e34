package await

import (
	"context"
	"errors"
	"testing"
)

// TestValueAbandonsHungCall: a log that has failed holds nobody up.
func TestValueAbandonsHungCall(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	stuck := make(chan struct{})
	defer close(stuck)
	cancel()
	if _, err := Value(ctx, func() (int, error) { <-stuck; return 1, nil }); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
