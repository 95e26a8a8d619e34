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

// A follower's table is behind the leader's: by milliseconds as a rule, and by up to an hour
// after a restart, which begins at the last snapshot. Something that is missing from it may
// exist. Before a master gives a final "no" that rests on its own table, it therefore catches up.
// Until it has caught up once, it gives no "yes" either: a token in its table may have been revoked.

const (
	// catchUpRetryDelay is the pause before a leader that did not answer is asked again.
	catchUpRetryDelay = 50 * time.Millisecond
	// catchUpInterval is how often a master catches up although no caller needs it, to renew StateAge.
	catchUpInterval = 15 * time.Second
)

// catchUpState lets concurrent callers share one question to the leader.
type catchUpState struct {
	requestMu     chanmutex.Mutex
	roundsStarted atomic.Uint64             // questions begun
	lastSuccess   atomic.Pointer[time.Time] // when the last successful CatchUp began; nil: there was none

	// Under asking: the last round that was answered, and its answer.
	answeredRound, readIndex uint64
}

// CatchUp returns nil once this node's table has every change that was acknowledged before the
// call. Otherwise it returns a *leader.NotLeaderError when ctx ends: only a leader can know.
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

// CaughtUp reports whether this node has caught up with a leader since it started. Until then
// its table may be older than one that it has already shown.
func (n *Node) CaughtUp() bool { return n.StateAge() != unknownAge }

const unknownAge = time.Duration(math.MaxInt64)

// StateAge returns how long ago this node's table was last known to have every acknowledged change:
// 0 on the leader, and the longest duration until CaughtUp. Contact with the leader does not count,
// because heartbeats also reach a master that is hours behind.
func (n *Node) StateAge() time.Duration {
	if l, _ := n.leader.Get(); l.Self {
		return 0
	}
	if at := n.catchUp.lastSuccess.Load(); at != nil {
		return time.Since(*at)
	}
	return unknownAge
}

// catchUpLoop catches up as soon as it can, and then regularly, until ctx ends.
func (n *Node) catchUpLoop(ctx context.Context) {
	for wait := time.Duration(0); await.Sleep(ctx, wait); {
		attempt, cancel := context.WithTimeout(ctx, peers.ConfirmTimeout)
		if wait = catchUpInterval; n.CatchUp(attempt) != nil {
			wait = catchUpRetryDelay
		}
		cancel()
	}
}

// acknowledgedIndex returns an index that includes every change acknowledged before the call.
// It waits for a leader until ctx ends.
func (n *Node) acknowledgedIndex(ctx context.Context) (uint64, error) {
	c := &n.catchUp
	startedBefore := c.roundsStarted.Load()
	select {
	case c.requestMu <- struct{}{}:
		defer c.requestMu.Unlock()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	for c.answeredRound <= startedBefore {
		l, changed := n.leader.Get()
		var retry <-chan time.Time
		if l.Name != "" {
			round := c.roundsStarted.Add(1)
			if index, err := n.requestReadIndex(ctx, l); err == nil {
				c.answeredRound, c.readIndex = round, index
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

// requestReadIndex asks the leader, which may be this node, how far it has applied the log.
func (n *Node) requestReadIndex(ctx context.Context, l leader.Leader) (index uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Heartbeat) // by then a silent leader has a successor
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

// handleReadIndex tells how far this leader has applied the log, once a majority has confirmed it.
func (n *Node) handleReadIndex(ctx context.Context, _ transport.Caller, _ struct{}) (uint64, error) {
	p, err := n.engine.Read(ctx, leader.ReadOptions{Level: leader.Linearizable}, func(*fsm.Machine) {})
	return p.Index, err
}
