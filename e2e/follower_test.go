package e2e

import (
	"fmt"
	"testing"
	"time"
)

// TestOneFollowerIsEnough gives a client and a worker the address of only one follower. They must
// discover the other masters through it, and work both before and after the leader is killed.
func TestOneFollowerIsEnough(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	ctx := withTimeout(t, 2*time.Minute)
	followers, err := c.Followers(ctx)
	must(t, err)
	followerAddr := []string{followers[0].GRPC}
	startWorker(t, c, "w1", followerAddr, "--slots", "2")
	cl := newClient(t, followerAddr)
	round := func(when string) {
		t.Helper()
		for n := range 20 {
			text := fmt.Sprintf("%s %d", when, n)
			receipt, err := cl.Submit(ctx, commandTask(t, "", text, "sha256sum"))
			must(t, err)
			task, err := cl.Wait(ctx, receipt.ID)
			must(t, err)
			if got, err := commandStdout(task); err != nil || got != sha256sumOutput(text) {
				t.Errorf("%s the kill: task %d printed %q (%v), want %q", when, receipt.ID, got, err, sha256sumOutput(text))
			}
		}
	}
	round("before")
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	round("after")
}
