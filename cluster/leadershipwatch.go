package cluster

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/internal/notify"
)

// leadershipWatch turns Raft's notices into calls of the engine, which serves once the
// first entry of the term has applied, and ends that before anything else happens when
// leadership goes.
//
//	notice true ──► begin ──► serving ──► notice false, isolation ──► end
//	                  └ fails: end, hand over, try again
//
// One goroutine, run, makes all calls to the engine, so they never overlap.
type leadershipWatch struct {
	raft        *raft.Raft
	engine      *leader.Engine
	log         *slog.Logger
	self        raft.ServerID
	knownLeader *notify.Value[leader.Leader]
	// locate finds a master's addresses; empty when unknown.
	locate func(id raft.ServerID) (grpc, http string)
	// isServing reports whether another master serves as the leader of a term. Until
	// then no leader is named: clients that go there would be turned away.
	isServing func(id raft.ServerID, term uint64) bool
	// transfer hands leadership over after a failed begin.
	transfer func(context.Context) error
	// readClocks finds out the time by a majority of the masters, which a term begins with.
	readClocks  func(context.Context)
	wake        notify.Wakeup
	termsServed atomic.Uint64 // terms that this node served in

	mu       sync.Mutex
	latest   leadershipClaim
	isolated bool
}

// leadershipClaim is what Raft last said: a new generation with each notice, since "true"
// while already leading means lost and won again.
type leadershipClaim struct {
	isLeader   bool
	generation uint64
	term       uint64
}

// beginRetryDelay is the pause after a failed begin: within it a hand-over moves on.
const beginRetryDelay = 100 * time.Millisecond

// receiveNotifications drains Raft's notices, which block its main loop, until they end.
func (w *leadershipWatch) receiveNotifications(ctx context.Context, notifyCh <-chan bool) {
	for {
		select {
		case isLeader := <-notifyCh:
			w.mu.Lock()
			w.latest = leadershipClaim{isLeader: isLeader, generation: w.latest.generation + 1, term: w.raft.CurrentTerm()}
			w.mu.Unlock()
			w.wake.Notify()
		case <-ctx.Done():
			return
		}
	}
}

// setIsolated withdraws the claim while the node keeps apart. A single master still
// leads when it comes back, in a new generation.
func (w *leadershipWatch) setIsolated(isolated bool) {
	w.mu.Lock()
	w.isolated = isolated
	w.latest.generation++
	w.mu.Unlock()
	w.wake.Notify()
}

func (w *leadershipWatch) currentClaim() leadershipClaim {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.latest
	c.isLeader = c.isLeader && !w.isolated
	return c
}

// run serves whatever is claimed until ctx ends.
func (w *leadershipWatch) run(ctx context.Context) {
	var serving leadershipClaim
	defer func() {
		if serving.isLeader {
			w.engine.End(w.remoteLeader())
		}
	}()
	var retry <-chan time.Time
	for {
		c := w.currentClaim()
		if serving.isLeader && c != serving {
			serving = leadershipClaim{}
			w.engine.End(w.remoteLeader())
			w.log.Debug("leadership lost", slog.Uint64("term", c.term))
		}
		retry = nil
		if c.isLeader && !serving.isLeader {
			if w.beginServing(ctx, c) {
				serving = c
			} else if w.currentClaim().isLeader {
				retry = time.After(beginRetryDelay)
			}
		}
		w.publishLeader(serving)
		select {
		case <-w.wake:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// beginServing has the engine serve, or revokes and offers leadership to another master.
func (w *leadershipWatch) beginServing(ctx context.Context, c leadershipClaim) bool {
	w.readClocks(ctx)
	err := w.engine.Begin(c.term)
	if err == nil {
		w.termsServed.Add(1)
		return true
	}
	w.engine.End(w.remoteLeader())
	if w.currentClaim() != c || ctx.Err() != nil {
		return false // lost in the meantime: nothing to revoke
	}
	w.log.Warn("leadership could not be taken up", slog.Uint64("term", c.term), slog.Any("err", err))
	if err := w.transfer(ctx); err != nil {
		w.log.Debug("leadership not handed over", slog.Any("err", err))
	}
	return false
}

// publishLeader publishes which master leads, as far as this node knows.
func (w *leadershipWatch) publishLeader(serving leadershipClaim) {
	var current leader.Leader
	if serving.isLeader {
		current = leader.Leader{Name: peers.NameOf(w.self), Term: serving.term, Self: true}
		current.GRPC, current.HTTP = w.locate(w.self)
	} else {
		current = w.remoteLeader()
	}
	previous, _ := w.knownLeader.Get()
	if current == previous {
		return
	}
	// The engine comes first, so that a caller who has seen the leader in the status is also redirected to it.
	if !current.Self {
		w.engine.LeaderChanged(current)
	}
	w.knownLeader.Set(current)
	if current.Name != "" && (current.Name != previous.Name || current.Term != previous.Term) {
		w.log.Info("leader", slog.String("leader", current.Name), slog.Uint64("term", current.Term), slog.Bool("self", current.Self))
	}
}

// remoteLeader returns the leader if it is another master, and serves.
func (w *leadershipWatch) remoteLeader() leader.Leader {
	_, id := w.raft.LeaderWithID()
	term := w.raft.CurrentTerm()
	if id == "" || id == w.self || !w.isServing(id, term) {
		return leader.Leader{Term: term}
	}
	grpc, http := w.locate(id)
	return leader.Leader{Name: peers.NameOf(id), GRPC: grpc, HTTP: http, Term: term}
}
