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

// leadershipWatch starts and stops the leader.Engine, which serves clients and workers, as Raft
// reports that this node has won or lost leadership. The engine begins to serve once the first
// entry of the term has been applied. When leadership is lost, the watch stops the engine before it
// does anything else.
//
//	leadership won ──► beginServing ──► serving ──► leadership lost, or isolation ──► End
//	                     └ on failure: End, transfer leadership, retry
//
// Only the goroutine of run calls the engine, so the calls never overlap.
type leadershipWatch struct {
	raft        *raft.Raft
	engine      *leader.Engine
	log         *slog.Logger
	self        raft.ServerID
	knownLeader *notify.Value[leader.Leader]
	// locate returns a master's client addresses, or empty strings if they are unknown.
	locate func(id raft.ServerID) (grpc, http string)
	// isServing reports whether another master is serving as the leader of a term. That master is
	// not published as the leader before then, because it would reject clients.
	isServing func(id raft.ServerID, term uint64) bool
	// transfer transfers leadership to another master after beginServing has failed.
	transfer func(context.Context) error
	// readClocks reads the wall clocks of a quorum of the masters. A new leader needs them to
	// choose the timestamp with which its term begins.
	readClocks  func(context.Context)
	wake        notify.Wakeup
	termsServed atomic.Uint64 // number of terms in which this node has served as the leader

	mu       sync.Mutex
	latest   leadershipStatus
	isolated bool
}

// leadershipStatus records whether this node is the leader, according to Raft's last notification.
// Each notification increments generation. Two values with isLeader set therefore differ if
// leadership was lost and won again between them.
type leadershipStatus struct {
	isLeader   bool
	generation uint64
	term       uint64
}

// beginRetryDelay is the delay after beginServing has failed. It gives the leadership transfer time
// to proceed.
const beginRetryDelay = 100 * time.Millisecond

// receiveNotifications records Raft's leadership notifications until ctx is done. The channel must
// be drained, because Raft's main loop blocks on it.
func (w *leadershipWatch) receiveNotifications(ctx context.Context, notifyCh <-chan bool) {
	for {
		select {
		case isLeader := <-notifyCh:
			w.mu.Lock()
			w.latest = leadershipStatus{isLeader: isLeader, generation: w.latest.generation + 1, term: w.raft.CurrentTerm()}
			w.mu.Unlock()
			w.wake.Notify()
		case <-ctx.Done():
			return
		}
	}
}

// setIsolated records whether the node has cut itself off from the cluster because of a hung disk.
// An isolated node does not count as the leader. In a single-master cluster, Raft is still the
// leader when the isolation ends, so setIsolated increments the generation to make the status count
// as newly won leadership.
func (w *leadershipWatch) setIsolated(isolated bool) {
	w.mu.Lock()
	w.isolated = isolated
	w.latest.generation++
	w.mu.Unlock()
	w.wake.Notify()
}

// currentStatus returns whether this node is the leader, as Raft last reported it. A node that has
// cut itself off from the cluster never counts as the leader.
func (w *leadershipWatch) currentStatus() leadershipStatus {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.latest
	c.isLeader = c.isLeader && !w.isolated
	return c
}

// run starts the leader.Engine whenever this node becomes the leader, and stops it when the node
// loses leadership. It returns when ctx is done.
func (w *leadershipWatch) run(ctx context.Context) {
	var serving leadershipStatus
	defer func() {
		if serving.isLeader {
			w.engine.End(w.remoteLeader())
		}
	}()
	var retry <-chan time.Time
	for {
		c := w.currentStatus()
		if serving.isLeader && c != serving {
			serving = leadershipStatus{}
			w.engine.End(w.remoteLeader())
			w.log.Debug("leadership lost", slog.Uint64("term", c.term))
		}
		retry = nil
		if c.isLeader && !serving.isLeader {
			if w.beginServing(ctx, c) {
				serving = c
			} else if w.currentStatus().isLeader {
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

// beginServing starts the leader.Engine for the term in c, so that this node serves clients, and
// reports whether that succeeded. After a failure, it stops the engine and tries to transfer
// leadership to another master.
func (w *leadershipWatch) beginServing(ctx context.Context, c leadershipStatus) bool {
	w.readClocks(ctx)
	err := w.engine.Begin(c.term)
	if err == nil {
		w.termsServed.Add(1)
		return true
	}
	w.engine.End(w.remoteLeader())
	if w.currentStatus() != c || ctx.Err() != nil {
		return false // leadership was lost in the meantime, so there is none to transfer
	}
	w.log.Warn("failed to start serving as leader", slog.Uint64("term", c.term), slog.Any("err", err))
	if err := w.transfer(ctx); err != nil {
		w.log.Debug("failed to transfer leadership", slog.Any("err", err))
	}
	return false
}

// publishLeader publishes which master is the leader, as far as this node knows.
func (w *leadershipWatch) publishLeader(serving leadershipStatus) {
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
	// Tell the engine, which redirects clients, about the new leader before publishing it. A client
	// that has seen that leader in this node's status is then also redirected to it.
	if !current.Self {
		w.engine.LeaderChanged(current)
	}
	w.knownLeader.Set(current)
	if current.Name != "" && (current.Name != previous.Name || current.Term != previous.Term) {
		w.log.Info("leader", slog.String("leader", current.Name), slog.Uint64("term", current.Term), slog.Bool("self", current.Self))
	}
}

// remoteLeader returns the leader if it is another master and is serving. Otherwise the result has
// only the current term.
func (w *leadershipWatch) remoteLeader() leader.Leader {
	_, id := w.raft.LeaderWithID()
	term := w.raft.CurrentTerm()
	if id == "" || id == w.self || !w.isServing(id, term) {
		return leader.Leader{Term: term}
	}
	grpc, http := w.locate(id)
	return leader.Leader{Name: peers.NameOf(id), GRPC: grpc, HTTP: http, Term: term}
}
