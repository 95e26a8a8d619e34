package cluster

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/failover"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/internal/notify"
)

// raftNode is what runs once the node has a place in a cluster.
type raftNode struct {
	raft       *raft.Raft
	transport  *transport.Raft
	notices    chan bool
	leadership *leadershipWatch
	failover   *failover.Watcher
	snapshots  *snapshots.Taker
	installs   *snapshots.Installs
}

func (n *Node) newRaftNode(r *raft.Raft, tr *transport.Raft, snaps *snapshots.Store, notices chan bool) *raftNode {
	tr.SetReplicationCheck(func(to raft.ServerID, term uint64) bool {
		member := slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == to })
		return member && r.State() == raft.Leader && r.CurrentTerm() == term
	})
	return &raftNode{
		raft: r, transport: tr, notices: notices,
		leadership: &leadershipWatch{
			raft: r, engine: n.engine, log: n.log, self: n.peers.Self, known: n.leader, wake: notify.NewWakeup(),
			locate: n.members.Locate, serves: n.serves, readClocks: n.peers.EnsureClocks, transfer: func(ctx context.Context) error { return n.handover.TransferLeadership(ctx, "") },
		},
		failover: failover.New(failover.Config{
			Raft: r, Transport: tr, Port: n.port, Peers: n.peers, Log: n.log, FsyncP99: n.fsyncP99, LastVoteTerm: n.store.LastVoteTerm,
			MinStagger: n.cfg.hooks.leastStagger, Heartbeat: n.cfg.Heartbeat,
		}),
		snapshots: snapshots.NewTaker(snapshots.Config{
			Raft: r, Self: n.peers.Self, Store: n.store, Snapshots: snaps, Local: n.local, LowDisk: n.disk.Low, RestoreInProgress: n.applier.IsRestoring, Log: n.log,
			Bytes: n.cfg.SnapshotBytes, Age: n.cfg.SnapshotAge, TailBytes: n.cfg.TailBytes, MinEntries: n.cfg.hooks.trailing,
			ApplyBeyond: n.healer.ApplyBeyond,
		}),
		installs: &snapshots.Installs{Raft: r, Store: n.store, Dir: n.dir, MustKeepLog: n.divergence.KeepsLog, IsAhead: n.divergence.Contradicts, Fatal: n.fail},
	}
}

// snapshots returns nil before Raft runs.
func (n *Node) snapshots() *snapshots.Taker {
	if m := n.raftNode.Load(); m != nil {
		return m.snapshots
	}
	return nil
}

// failover returns nil before Raft runs.
func (n *Node) failover() *failover.Watcher {
	if m := n.raftNode.Load(); m != nil {
		return m.failover
	}
	return nil
}

// run runs the goroutines of a raftNode until ctx ends.
func (m *raftNode) run(ctx context.Context, observeDeath bool) {
	observer := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			m.leadership.wake.Notify()
			m.failover.Wake()
			m.transport.Wake() // a leader that was deposed is to stop at once
		}
		return false // notified already: nothing to send
	})
	m.raft.RegisterObserver(observer)
	defer m.raft.DeregisterObserver(observer)
	var wg sync.WaitGroup
	wg.Go(func() { m.leadership.listen(ctx, m.notices) })
	wg.Go(func() { m.leadership.run(ctx) })
	wg.Go(func() { m.snapshots.Run(ctx) })
	if observeDeath {
		wg.Go(func() { m.failover.Run(ctx) })
	}
	wg.Wait()
}

// firstElectionWithin bounds the wait of a new cluster's first election for all masters.
const firstElectionWithin = 5 * time.Second

// holdFirstElection holds the first election at once where no master can object: a single
// master needs no timer, and the one that fixed a new cluster goes first as soon
// as the others run.
func (m *raftNode) holdFirstElection(ctx context.Context, n *Node, fixed bool) {
	others := n.peers.Others()
	if len(others) > 0 && !fixed {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstElectionWithin)
	defer cancel()
	for !n.peers.AllRunning() {
		n.peers.PingAll(ctx, peers.PingTimeout)
		if !await.Sleep(ctx, peers.RetryInterval/4) {
			return
		}
	}
	_, leader := m.raft.LeaderWithID()
	fresh := m.raft.CurrentTerm() == 1 && m.raft.LastIndex() == 1
	if leader != "" || m.raft.State() != raft.Follower || !fresh && len(others) > 0 {
		return
	}
	if err := m.transport.InjectTimeoutNow(ctx); err != nil && !errors.Is(err, context.Canceled) {
		n.log.Debug("first election not held", slog.Any("err", err))
	}
}
