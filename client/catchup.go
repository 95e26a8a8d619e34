package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// leaderPoll is how often CatchUp asks all masters for their leader, while no leader has answered.
const leaderPoll = 100 * time.Millisecond

// CatchUp asks the leader how far the log has come. Every later read of this Client, even a stale one, then
// includes everything that was acknowledged before the call. CatchUp needs the role watch on some queue.
//
// It reports whether a leader has answered. It gives up as soon as no reachable master knows a leader,
// and after two seconds at the latest, so that a stale read can follow while the cluster has no quorum.
func (c *Client) CatchUp(ctx context.Context) bool {
	ctx, giveUp := context.WithCancel(ctx)
	var poller sync.WaitGroup
	defer poller.Wait()
	defer giveUp()
	poller.Go(func() {
		c.awaitNoLeader(ctx)
		giveUp()
	})
	return c.present(ctx) != 0
}

// awaitNoLeader returns when no reachable master knows a leader, or ctx is done.
func (c *Client) awaitNoLeader(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(leaderPoll):
		}
		if !c.anyMasterKnowsLeader(ctx) {
			return
		}
	}
}

// anyMasterKnowsLeader asks all masters, because one that is cut off from the others knows no leader.
func (c *Client) anyMasterKnowsLeader(ctx context.Context) bool {
	var known atomic.Bool
	var calls sync.WaitGroup
	for _, addr := range c.Masters() {
		calls.Go(func() {
			status, err := c.Status(ctx, addr)
			if err == nil && status.GetLeader().GetGrpc() != "" {
				known.Store(true)
			}
		})
	}
	calls.Wait()
	return known.Load()
}
