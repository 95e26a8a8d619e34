package client

import (
	"context"
	"errors"
	"testing"
	"time"
)

// TestQueuedSubmitWithoutLeader: a submit that waits for others and was
// never sent found no leader, and nothing of it is uncertain.
func TestQueuedSubmitWithoutLeader(t *testing.T) {
	state := newFakeState(t, 2)
	for _, m := range state.cluster.Masters {
		m.Kill()
	}
	c := newClient(t, state.cluster.Addrs()...)
	// With a free call, a submit that comes more than slowCallThreshold after the first would take the queued ones along.
	c.batcher.inFlight = maxBatcherCalls
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	const n = 6
	errs := make(chan error, n)
	for range n {
		go func() {
			_, err := c.Submit(ctx, Task{})
			errs <- err
		}()
	}
	for range n {
		err := <-errs
		if !errors.Is(err, ErrNoLeader) || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrUncertain) {
			t.Errorf("error = %v", err)
		}
	}
	var late submitGroup
	if c.batcher.dequeue(&late) {
		t.Errorf("the next call would send %d tasks whose callers were told that they were not sent", len(late.tasks))
	}
}
