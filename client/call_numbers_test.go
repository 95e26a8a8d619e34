package client

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func mustStart(t *testing.T, c *callTracker) callNumber {
	t.Helper()
	n, err := c.start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestAckedBelowFollowsTheOldestCall(t *testing.T) {
	c := newCallTracker()
	for want := uint64(1); want <= 5; want++ {
		if n := mustStart(t, c); n.seq != want {
			t.Fatalf("number %d, want %d", n.seq, want)
		}
	}
	for _, step := range []struct{ end, acked uint64 }{{2, 1}, {4, 1}, {1, 3}, {3, 5}, {5, 6}} {
		c.finish(step.end)
		if got := c.ackedBelow(); got != step.acked {
			t.Fatalf("after the end of %d: acked below %d, want %d", step.end, got, step.acked)
		}
	}
}

// The ring buffer of finished calls can be reused many times.
func TestCallWindowWrapsAround(t *testing.T) {
	c := newCallTracker()
	for range 3 * callWindowSize {
		a, b := mustStart(t, c), mustStart(t, c)
		c.finish(b.seq)
		c.finish(a.seq)
	}
	if got := c.ackedBelow(); got != 6*callWindowSize+1 {
		t.Fatalf("acked below %d, want %d", got, 6*callWindowSize+1)
	}
}

// One stuck call blocks new calls once they are a whole window ahead, because the state machine
// stores no more outcomes than that.
func TestFullCallWindowBlocksNewCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCallTracker()
		stuck := mustStart(t, c)
		for range callWindowSize - 1 {
			c.finish(mustStart(t, c).seq)
		}
		got := make(chan callNumber)
		go func() { got <- mustStart(t, c) }()
		synctest.Wait()
		select {
		case n := <-got:
			t.Fatalf("number %d was given while 1 is under way", n.seq)
		default:
		}
		ctx, cancel := context.WithCancelCause(t.Context())
		cancel(errRetryTimeout)
		if _, err := c.start(ctx); !errors.Is(err, errRetryTimeout) {
			t.Fatalf("got %v", err)
		}
		c.finish(stuck.seq)
		if n := <-got; n.seq != callWindowSize+1 {
			t.Fatalf("number %d, want %d", n.seq, callWindowSize+1)
		}
	})
}

// The state machine evicts an idle client, so the client continues with a new id that cannot be
// confused with the evicted one.
func TestIdleClientRenewsItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCallTracker()
		first := mustStart(t, c)
		time.Sleep(2 * clientIDIdleTimeout)
		second := mustStart(t, c)
		if second.seq != 2 || !bytes.Equal(second.clientID, first.clientID) {
			t.Fatal("the id changed under a call")
		}
		c.finish(first.seq)
		c.finish(second.seq)
		time.Sleep(clientIDIdleTimeout)
		if n := mustStart(t, c); n.seq != 3 {
			t.Fatal("the id changed too early")
		}
		c.finish(3)
		time.Sleep(clientIDIdleTimeout + time.Second)
		if n := mustStart(t, c); n.seq != 1 || bytes.Equal(n.clientID, first.clientID) || len(n.clientID) != 16 {
			t.Fatalf("number %+v, want the first of another client", n)
		}
	})
}
