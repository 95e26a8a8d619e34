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

// raftNode holds Raft and the components that depend on it. It exists once the node is part of a
// cluster.
type raftNode struct {
	raft       *raft.Raft
	transport  *transport.Raft
	notifyCh   chan bool
	leadership *leadershipWatch
	failover   *failover.Watcher
	snapshots  *snapshots.Taker
	installs   *snapshots.Installs
}

func (n *Node) newRaftNode(r *raft.Raft, tr *transport.Raft, snaps *snapshots.Store, notifyCh chan bool) *raftNode {
	tr.SetReplicationCheck(func(to raft.ServerID, term uint64) bool {
		isMember := slices.ContainsFunc(r.GetConfiguration().Configuration().Servers, func(s raft.Server) bool { return s.ID == to })
		return isMember && r.State() == raft.Leader && r.CurrentTerm() == term
	})
	return &raftNode{
		raft: r, transport: tr, notifyCh: notifyCh,
		leadership: &leadershipWatch{
			raft: r, engine: n.engine, log: n.log, self: n.peers.Self, knownLeader: n.leader, wake: notify.NewWakeup(),
			locate: n.members.Locate, isServing: n.isServing, readClocks: n.peers.EnsureClocks, transfer: func(ctx context.Context) error { return n.handover.TransferLeadership(ctx, "") },
		},
		failover: failover.New(failover.Config{
			Raft: r, Transport: tr, Port: n.port, Peers: n.peers, Log: n.log, FsyncP99: n.fsyncP99, LastVoteTerm: n.store.LastVoteTerm,
			MinStagger: n.cfg.hooks.minElectionStagger, Heartbeat: n.cfg.Heartbeat,
		}),
		snapshots: snapshots.NewTaker(snapshots.Config{
			Raft: r, Self: n.peers.Self, Store: n.store, Snapshots: snaps, Local: n.localWriter, LowDisk: n.disk.Low, RestoreInProgress: n.applier.IsRestoring, Log: n.log,
			Bytes: n.cfg.SnapshotBytes, Age: n.cfg.SnapshotAge, TailBytes: n.cfg.TailBytes, MinEntries: n.cfg.hooks.minTrailingEntries,
			ApplyBeyond: n.healer.ApplyBeyond,
		}),
		installs: &snapshots.Installs{Raft: r, Store: n.store, Dir: n.dir, MustKeepLog: n.divergence.KeepsLog, IsAhead: n.divergence.Contradicts, Fatal: n.fail},
	}
}

// snapshots returns the snapshot taker, or nil if Raft has not started.
func (n *Node) snapshots() *snapshots.Taker {
	if rn := n.raftNode.Load(); rn != nil {
		return rn.snapshots
	}
	return nil
}

// failover returns the failover watcher, or nil if Raft has not started.
func (n *Node) failover() *failover.Watcher {
	if rn := n.raftNode.Load(); rn != nil {
		return rn.failover
	}
	return nil
}

// run runs the goroutines of a raftNode until ctx is done.
func (rn *raftNode) run(ctx context.Context, observeDeath bool) {
	observer := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.LeaderObservation, raft.RaftState:
			rn.leadership.wake.Notify()
			rn.failover.Wake()
			// Wake the idle replication pipelines, because a deposed leader must stop replicating
			// immediately.
			rn.transport.Wake()
		}
		// This filter function does all the work. The raft.Observer has no channel, so no
		// observation must be passed on.
		return false
	})
	rn.raft.RegisterObserver(observer)
	defer rn.raft.DeregisterObserver(observer)
	var wg sync.WaitGroup
	wg.Go(func() { rn.leadership.receiveNotifications(ctx, rn.notifyCh) })
	wg.Go(func() { rn.leadership.run(ctx) })
	wg.Go(func() { rn.snapshots.Run(ctx) })
	if observeDeath {
		wg.Go(func() { rn.failover.Run(ctx) })
	}
	wg.Wait()
}

// firstElectionTimeout limits how long startFirstElection waits for all masters to be running.
const firstElectionTimeout = 5 * time.Second

// startFirstElection starts an election without waiting for Raft's timeout, in the two cases where
// no other master competes. The master of a single-master cluster becomes a candidate immediately.
// The founder of a new cluster becomes one as soon as the other masters are running.
func (rn *raftNode) startFirstElection(ctx context.Context, n *Node, isFounder bool) {
	others := n.peers.Others()
	if len(others) > 0 && !isFounder {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, firstElectionTimeout)
	defer cancel()
	for !n.peers.AllRunning() {
		n.peers.PingAll(ctx, peers.PingTimeout)
		if !await.Sleep(ctx, peers.RetryInterval/4) {
			return
		}
	}
	_, leader := rn.raft.LeaderWithID()
	isNewCluster := rn.raft.CurrentTerm() == 1 && rn.raft.LastIndex() == 1
	if leader != "" || rn.raft.State() != raft.Follower || (!isNewCluster && len(others) > 0) {
		return
	}
	if err := rn.transport.InjectTimeoutNow(ctx); err != nil && !errors.Is(err, context.Canceled) {
		n.log.Debug("failed to start first election", slog.Any("err", err))
	}
}
