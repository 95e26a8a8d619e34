package client

import (
	"context"
	"slices"
	"sync"
	"time"
)

// leaderPollInterval is how often CatchUp asks all masters for their leader, while no leader has answered.
const leaderPollInterval = 100 * time.Millisecond

// CatchUp asks the leader how far the log has come. Every later read of this Client, even a stale one, then
// includes everything that was acknowledged before the call. CatchUp needs the role watch on some queue.
//
// It reports whether a leader has answered. It gives up as soon as no master knows a reachable leader,
// and after two seconds at the latest, so that a stale read can follow while the cluster has no quorum.
func (c *Client) CatchUp(ctx context.Context) bool {
	ctx, cancel := context.WithCancel(ctx)
	var poller sync.WaitGroup
	defer poller.Wait()
	defer cancel()
	poller.Go(func() {
		c.awaitNoLeader(ctx)
		cancel()
	})
	return c.fetchLeaderIndex(ctx) != 0
}

// awaitNoLeader returns when no master knows a reachable leader, or ctx is done. It takes two polls in a
// row, because the first call to a leader that is only reachable through another master fails.
func (c *Client) awaitNoLeader(ctx context.Context) {
	for misses := 0; misses < 2; {
		select {
		case <-ctx.Done():
			return
		case <-time.After(leaderPollInterval):
		}
		if c.mayHaveLeader(ctx) {
			misses = 0
		} else {
			misses++
		}
	}
}

// mayHaveLeader reports whether a master names a leader that has not failed to answer. It asks all masters, because
// one that is cut off knows no leader, and the others still name a dead leader until their election begins.
func (c *Client) mayHaveLeader(ctx context.Context) bool {
	masters := c.Masters()
	leaders := make([]string, len(masters))
	failed := make([]string, len(masters))
	var calls sync.WaitGroup
	for i, addr := range masters {
		calls.Go(func() {
			status, err := c.Status(ctx, addr)
			if err != nil {
				failed[i] = addr
			}
			leaders[i] = status.GetLeader().GetGrpc()
		})
	}
	calls.Wait()
	return slices.ContainsFunc(leaders, func(leader string) bool { return leader != "" && !slices.Contains(failed, leader) })
}
