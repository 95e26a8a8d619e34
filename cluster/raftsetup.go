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
	// maxAppendEntries is how many entries Raft reads for one AppendEntries request. The transport
	// sends only as many of them as fit into its byte limit, since Raft has no such limit.
	maxAppendEntries = 16
	commitTimeout    = 50 * time.Millisecond
	// hungWriteTimeout is how long a write to the log store may hang before the node stops.
	hungWriteTimeout = 30 * time.Second
)

// raftConfig returns Raft's configuration. It disables Raft's own snapshot triggers, because they
// count entries, while package snapshots counts bytes.
func raftConfig(cfg Config, id string, log *raftlogger.Logger, notifyCh chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.ProtocolVersion = 3
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout = cfg.Heartbeat
	c.ElectionTimeout = cfg.Heartbeat
	// Raft sends heartbeats serially (hashicorp/raft#695), so a shorter lease livelocks on slow
	// disks.
	c.LeaderLeaseTimeout = cfg.Heartbeat
	c.CommitTimeout = commitTimeout
	c.MaxAppendEntries = maxAppendEntries
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = time.Hour
	// Keep the whole log for now. Before each snapshot, the snapshot taker sets TrailingLogs to the
	// number of entries that fit into TailBytes.
	c.TrailingLogs = math.MaxUint64 / 2
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.NotifyCh = notifyCh
	c.Logger = log
	return c
}

// startRaft passes the cluster identity in the data directory to the log store, the roster and the
// port, and then opens Raft.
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

// openRaft bootstraps the log if necessary, checks that the snapshots and the log are consistent,
// and starts Raft, which restores the state.
//
// initial is the configuration to bootstrap with. It is empty on a master that has joined a running
// cluster, because the leader sends the configuration to such a master.
//
// If the start fails, openRaft repairs the snapshot and tries once more. If the previous process
// could not read its tasks back from disk, openRaft repairs the snapshot before the first try
// instead.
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

// newRaft starts Raft. The snapshot that it restores must have an index of at least oldest.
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
