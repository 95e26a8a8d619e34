package cluster

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/raftlogger"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

const (
	// maxAppendEntries are read for one AppendEntries, of which the transport sends
	// as many as its bound in bytes allows: Raft has none of its own.
	maxAppendEntries = 16
	commitTimeout    = 50 * time.Millisecond
	hungWriteTimeout = 30 * time.Second
)

// raftConfig returns the settings of Raft. Its own triggers for snapshots are
// off: they count entries, and ours count bytes.
func raftConfig(cfg Config, id string, log *raftlogger.Logger, notifyCh chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.ProtocolVersion = 3
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout = cfg.Heartbeat
	c.ElectionTimeout = cfg.Heartbeat
	// Heartbeats are serial (hashicorp/raft#695): a shorter lease livelocks on
	// slow disks.
	c.LeaderLeaseTimeout = cfg.Heartbeat
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = maxAppendEntries
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = time.Hour
	c.TrailingLogs = math.MaxUint64 / 2 // until the first snapshot sets it by bytes
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.NotifyCh = notifyCh
	c.Logger = log
	return c
}

// startRaft opens Raft on the adopted identity.
func (n *Node) startRaft() (*raftNode, error) {
	identity := n.dir.Identity()
	if err := n.dir.MarkRejoined(); err != nil {
		return nil, fault.FromDataDirError(err)
	}
	if err := n.store.Adopt(identity.Owner()); err != nil {
		return nil, fault.FromDataDirError(err)
	}
	n.peers.Adopt(identity, n.dir.Members())
	if err := n.port.Adopt(identity.ClusterID, identity.ServerID()); err != nil {
		return nil, fault.FromDataDirError(err)
	}
	n.history.Open(identity)
	log := raftlogger.New(n.log)
	snaps, err := snapshots.Open(n.dir.SnapshotPath(), n.store.RaiseFloor, log)
	if err != nil {
		return nil, &fault.Error{Kind: fault.Disk, Err: err}
	}
	snaps.Attach(n.ctx, snapshots.Owner{Dir: n.dir, Log: n.log, Retake: n.healer.RenewSnapshot, Scrub: n.healer.ScrubDue(), Fatal: n.fail})
	tr, err := n.port.Raft(log)
	if err != nil {
		return nil, fmt.Errorf("open raft transport: %w", err)
	}
	if err := transport.CheckRaft(tr); err != nil {
		return nil, errors.Join(err, tr.Close())
	}
	notifyCh := make(chan bool, 8)
	cfg := raftConfig(n.cfg, identity.ServerID(), log, notifyCh)
	initial := peers.InitialConfiguration(identity)
	if identity.Joined {
		initial = raft.Configuration{}
	}
	r, err := n.openRaft(cfg, snaps, tr, initial)
	if err != nil {
		return nil, errors.Join(err, tr.Close())
	}
	rn := n.newRaftNode(r, tr, snaps, notifyCh)
	tr.Serve(rn.installs)
	return rn, nil
}

// openRaft bootstraps where needed (a master that joins gets its configuration
// from the leader: begin is empty), checks that snapshots and log fit together, and
// starts Raft, which restores the table. If that fails, or the last process could not read its tasks, it
// repairs the snapshot first.
func (n *Node) openRaft(cfg *raft.Config, snaps *snapshots.Store, tr *transport.Raft, initial raft.Configuration) (*raft.Raft, error) {
	if len(initial.Servers) > 0 {
		if err := n.store.Bootstrap(cfg, snaps, tr, initial); err != nil {
			return nil, fault.FromDataDirError(err)
		}
	}
	joined, corrupt := len(initial.Servers) == 0, false
	for repair := n.dir.IsSuspect(); ; repair = true {
		if repair {
			var err error
			if corrupt, err = n.healer.RepairSnapshot(snaps, tr); err != nil {
				return nil, err
			}
		}
		list, oldest, err := snapshots.ReconcileWithLog(snaps, n.store, joined, n.log)
		if err == nil {
			if err := n.divergence.CheckData(list); err != nil {
				return nil, err
			}
			var r *raft.Raft
			if r, err = n.newRaft(cfg, snaps, tr, oldest); err == nil {
				return r, nil
			}
		}
		if corrupt {
			return nil, datadir.MarkDamaged(err)
		}
		if repair || !n.alreadyFormed {
			return nil, err
		}
	}
}

// newRaft starts Raft from a snapshot that ends at oldest or later.
func (n *Node) newRaft(cfg *raft.Config, snaps *snapshots.Store, tr *transport.Raft, oldest uint64) (*raft.Raft, error) {
	n.applier.SetMinSnapshotIndex(oldest)
	logs := &snapshots.RetainingLog{
		Store: n.store, CatchingUp: tr.CatchingUp, Snapshots: snaps, SnapshotBytes: n.cfg.SnapshotBytes, LowDisk: n.disk.Low, Log: n.log,
		OldestBackupIndex: n.shipping.Needs,
	}
	r, err := raft.NewRaft(cfg, n.applier, logs, n.store, snaps, tr)
	n.applier.SetMinSnapshotIndex(0)
	if err != nil {
		return nil, &fault.Error{Kind: fault.Disk, Err: fmt.Errorf("open raft: %w", err)}
	}
	return r, nil
}
