package cluster

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/upkeep/divergence"
	"github.com/taskraft/taskraft/cluster/upkeep/handover"
	"github.com/taskraft/taskraft/cluster/upkeep/healing"
	"github.com/taskraft/taskraft/cluster/upkeep/history"
	"github.com/taskraft/taskraft/cluster/upkeep/membership"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/cluster/upkeep/reclaim"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
	"github.com/taskraft/taskraft/cluster/upkeep/shipping"
)

// maintenanceSubsystems holds the subsystems that keep a master and its cluster healthy. Each subsystem owns its
// state, and receives its dependencies when the node wires it.
type maintenanceSubsystems struct {
	disk       *pressure.Disk
	memory     *pressure.Memory
	lock       *membership.Lock
	history    *history.Stores
	handover   *handover.Transferrer
	divergence *divergence.Checker
	members    *membership.Coordinator
	healer     *healing.Healer
	compactor  *reclaim.Compactor
	restore    *restore.Service
	shipping   *shipping.Service
}

// wireMaintenanceSubsystems builds the subsystems that keep the master and the cluster healthy, and
// that need the log store or the Raft port. Each is built after the subsystems that it depends on.
func (n *Node) wireMaintenanceSubsystems() {
	c := &n.cfg
	n.history = history.New(history.Config{
		ArchiveBytes: c.ArchiveBytes, OutputBytes: c.OutputBytes, EventBytes: c.EventBytes, Backups: c.Backups, Log: n.log,
		Dir: n.dir, Disk: n.disk, Peers: n.peers, Applier: n.applier, State: n.state, Leader: n.leader,
		CatchUp: n.CatchUp, CaughtUp: n.CaughtUp, WallClock: c.wallClock, LogBytesSince: n.store.BytesSince,
		FoundDamage: func(what string, err error) { n.healer.ReportDamage(what, err) },
		TuneArchive: c.hooks.tuneArchive, TuneOutput: c.hooks.tuneOutput, TuneEvents: c.hooks.tuneEvents,
	})
	n.handover = handover.New(handover.Config{
		Name: c.Name, Heartbeat: c.Heartbeat, Log: n.log,
		Peers: n.peers, Replica: n.replica, Applier: n.applier, Leader: n.leader, Store: n.store, Disk: n.disk,
		SendTimeoutNow: func(to raft.Server) error { return n.raftNode.Load().transport.SendTimeoutNow(to) },
	})
	n.divergence = divergence.New(n.ctx, divergence.Config{
		Self: c.self(), Listed: c.Peers, Bind: c.Bind, DataDir: c.DataDir, Version: c.Version, Log: n.log,
		Dir: n.dir, Store: n.store, Peers: n.peers, Applier: n.applier, State: n.state, Leader: n.leader,
		FormedBefore: n.alreadyFormed, DiskHangs: n.isDiskHung, Fail: n.fail,
	})
	n.members = membership.New(n.ctx, membership.Config{
		Self: c.self(), Listed: c.sortedPeers(), GRPC: c.GRPC, HTTP: c.HTTP, Version: c.Version, Join: c.Join, Admit: c.Admit,
		AutoJoin: c.AutoJoin, Rejoin: c.Rejoin, Heartbeat: c.Heartbeat, RemoveReplacedAfter: c.RemoveReplacedAfter, Negotiator: c.Negotiator, Log: n.log,
		FinalizeAfter: c.FinalizeAfter,
		Dir:           n.dir, Store: n.store, Port: n.port, Peers: n.peers, Replica: n.replica, Applier: n.applier, State: n.state,
		Leader: n.leader, Handover: n.handover, Lock: n.lock,
		Started: n.started, Propose: n.Propose, Fail: n.failWithError, AtRisk: n.divergence.AtRisk, CopiesHistory: n.history.Copying,
	})
	n.healer = healing.New(n.ctx, healing.Config{
		Name: c.Name, ScrubRate: c.ScrubRate, ScrubInterval: c.ScrubInterval, Log: n.log,
		Dir: n.dir, Store: n.store, Disk: n.disk, Peers: n.peers, Replica: n.replica, Applier: n.applier, State: n.state,
		Engine: n.engine, Leader: n.leader, Snapshots: n.snapshots,
		Propose: n.Propose, CaughtUp: n.CaughtUp, CheckData: n.divergence.CheckData,
	})
	n.compactor = reclaim.New(reclaim.Config{
		TailBytes: c.TailBytes, Log: n.log,
		Dir: n.dir, Store: n.store, Spills: n.spills, Disk: n.disk, Replica: n.replica, Applier: n.applier, State: n.state, Snapshots: n.snapshots,
		CatchUp: n.CatchUp, ApplyBeyond: n.healer.ApplyBeyond, RemoveAsides: n.healer.RemoveAsides,
	})
	n.restore = restore.New(restore.Config{
		AwaitRestore: c.AwaitRestore, PayloadMemory: c.PayloadMemory, Log: n.log,
		Dir: n.dir, Disk: n.disk, Replica: n.replica, State: n.state, Transferring: n.handover.Locker(),
		Read: n.Read, Now: n.Now, Finalize: n.members.Finalize,
	})
	n.shipping = shipping.New(shipping.Config{
		Name: c.Name, Version: c.Version, Backups: c.Backups, Log: n.log,
		Dir: n.dir, Store: n.store, Disk: n.disk, Peers: n.peers, Applier: n.applier, State: n.state, Leader: n.leader, History: n.history,
		Read: n.Read, Now: n.Now, NoteDamage: n.healer.NoteDamage, Faulty: func() bool { return n.err != nil },
	})
}

// run runs the background work of the subsystems until ctx is done. It is called once Raft has
// started.
func (u *maintenanceSubsystems) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { u.disk.Run(ctx, u.handover.TransferOffFullDisk) })
	wg.Go(func() { u.memory.Run(ctx) })
	wg.Go(func() { u.history.Run(ctx) })
	wg.Go(func() { u.history.RetryUnsaved(ctx) })
	wg.Go(func() { u.handover.TransferOffSlowDisk(ctx) })
	wg.Go(func() { u.divergence.Run(ctx) })
	wg.Go(func() { u.members.Run(ctx) })
	wg.Go(func() { u.healer.Run(ctx) })
	wg.Go(func() { u.compactor.Run(ctx) })
	wg.Go(func() { u.shipping.Run(ctx) })
	wg.Wait()
}
