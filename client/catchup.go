package client

import (
	"context"
	"slices"
	"sync"
	"time"
)

// leaderPollInterval is how often CatchUp asks all masters who the leader is, while it waits for
// the leader's response.
const leaderPollInterval = 100 * time.Millisecond

// CatchUp fetches the leader's current log index. Every later read by this Client, even a stale
// one, then includes everything that was acknowledged before CatchUp was called. CatchUp requires
// the watch role on at least one queue.
//
// It reports whether a leader has responded. It returns false as soon as no master knows a
// reachable leader, and after two seconds at the latest, so that you can still make a stale read
// while the cluster has no quorum.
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

// awaitNoLeader polls the masters until none of them knows a reachable leader, or ctx is done. It
// requires that result twice in a row, because the first call to a leader fails if the leader is
// reachable only through another master.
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

// mayHaveLeader asks every master for its status, and reports whether any of them names a leader.
// It ignores a named leader whose own status call has failed.
//
// Asking one master would not be enough. A partitioned master knows no leader, and followers keep
// naming a dead leader until their election starts.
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
