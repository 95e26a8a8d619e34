package client

import (
	"context"
	"errors"
	"testing"
	"time"
)

// A submit that is still queued in the batcher when its context expires fails with ErrNoLeader. It
// was never sent, so it is not uncertain.
func TestQueuedSubmitWithoutLeader(t *testing.T) {
	state := newFakeState(t, 2)
	for _, m := range state.cluster.Masters {
		m.Kill()
	}
	c := newClient(t, state.cluster.Addrs()...)
	// Occupy all of the batcher's calls. Otherwise a submit that arrives more than
	// slowCallThreshold after the first would start a call with the queued submits.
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
