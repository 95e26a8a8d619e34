package cluster

import (
	"context"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
)

// A follower's state lags behind the leader's. The lag is usually milliseconds, but can be up to an
// hour after a restart, which begins at the last snapshot. An object that is missing from a
// follower's state may therefore exist, so a master catches up before it gives a final rejection
// that is based on its own state. Until it has caught up for the first time, a master grants no
// access either, because a token in its state may have been revoked.

const (
	// catchUpRetryDelay is the delay before retrying a request that the leader did not answer.
	catchUpRetryDelay = 50 * time.Millisecond
	// catchUpInterval is the time between two background calls of CatchUp. The calls keep StateAge,
	// the known staleness of this master's state, up to date.
	catchUpInterval = 15 * time.Second
)

// catchUpState lets concurrent callers of CatchUp share one read index request to the leader.
type catchUpState struct {
	requestMu       chanmutex.Mutex
	requestsStarted atomic.Uint64             // number of read index requests started
	lastSuccess     atomic.Pointer[time.Time] // start time of the last successful CatchUp, or nil

	// The number of the last successful request, and the index that it returned. Both are guarded
	// by requestMu.
	lastAnsweredRequest, readIndex uint64
}

// CatchUp waits until this node's state has every change that was acknowledged before the call. If
// ctx is done first, it returns a *leader.NotLeaderError, because only a leader can then serve the
// caller.
func (n *Node) CatchUp(ctx context.Context) error {
	startTime := time.Now()
	index, err := n.acknowledgedIndex(ctx)
	if err == nil {
		_, err = n.engine.Read(ctx, leader.ReadOptions{Level: leader.Stale, MinIndex: index}, func(*fsm.Machine) {})
	}
	if err != nil {
		return n.replica.NotLeader()
	}
	n.catchUp.lastSuccess.Store(&startTime)
	return nil
}

// CaughtUp reports whether this node has caught up with a leader since it started. Until then, its
// state may be older than the state that it served before the restart.
func (n *Node) CaughtUp() bool { return n.StateAge() != unknownAge }

const unknownAge = time.Duration(math.MaxInt64)

// StateAge returns how long ago this node's state was last known to have every acknowledged change.
// It returns 0 on the leader, and the maximum duration if the node has not caught up yet. Mere
// contact with the leader does not count, because heartbeats also reach a master that is hours
// behind.
func (n *Node) StateAge() time.Duration {
	if l, _ := n.leader.Get(); l.Self {
		return 0
	}
	if at := n.catchUp.lastSuccess.Load(); at != nil {
		return time.Since(*at)
	}
	return unknownAge
}

// catchUpLoop calls CatchUp until it succeeds, and then again every catchUpInterval. It runs until
// ctx is done.
func (n *Node) catchUpLoop(ctx context.Context) {
	for wait := time.Duration(0); await.Sleep(ctx, wait); {
		attempt, cancel := context.WithTimeout(ctx, peers.ConfirmTimeout)
		wait = catchUpInterval
		if n.CatchUp(attempt) != nil {
			wait = catchUpRetryDelay
		}
		cancel()
	}
}

// acknowledgedIndex returns a log index that covers every change acknowledged before the call. It
// reuses the result of another caller's request if that request started after this call. It waits
// for a leader until ctx is done.
func (n *Node) acknowledgedIndex(ctx context.Context) (uint64, error) {
	c := &n.catchUp
	startedBefore := c.requestsStarted.Load()
	select {
	case c.requestMu <- struct{}{}:
		defer c.requestMu.Unlock()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	for c.lastAnsweredRequest <= startedBefore {
		l, changed := n.leader.Get()
		var retry <-chan time.Time
		if l.Name != "" {
			request := c.requestsStarted.Add(1)
			if index, err := n.requestReadIndex(ctx, l); err == nil {
				c.lastAnsweredRequest, c.readIndex = request, index
				break
			}
			retry = time.After(catchUpRetryDelay)
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return c.readIndex, nil
}

// requestReadIndex asks the leader, which may be this node, for its applied index.
func (n *Node) requestReadIndex(ctx context.Context, l leader.Leader) (index uint64, err error) {
	// Wait for one heartbeat timeout at most. If the leader has not responded by then, the cluster
	// is already replacing it.
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Heartbeat)
	defer cancel()
	if l.Self {
		return n.handleReadIndex(ctx, transport.Caller{}, struct{}{})
	}
	for _, s := range n.peers.Others() {
		if peers.NameOf(s.ID) == l.Name {
			return n.peers.ReadIndex(ctx, s)
		}
	}
	return 0, fmt.Errorf("the leader %s is not a known member yet", l.Name)
}

// handleReadIndex returns this leader's applied index, once a quorum has confirmed its leadership.
func (n *Node) handleReadIndex(ctx context.Context, _ transport.Caller, _ struct{}) (uint64, error) {
	p, err := n.engine.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(*fsm.Machine) {})
	return p.Index, err
}
