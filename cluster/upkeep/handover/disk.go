package handover

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// Every commit waits for the leader's disk, but only for the fastest followers' disks. A leader whose
// disk is slow, and does not hang, still sends heartbeats. Nothing replaces it unless it hands over.

const (
	// slowFsyncThreshold is the duration of a write from which a faster leader is worth a hand-over.
	slowFsyncThreshold = 100 * time.Millisecond
	// minSpeedup is the factor by which another disk must be faster. Leadership therefore does not move
	// between disks that are about equally slow.
	minSpeedup = 4
	// minSlowSeconds is in how many seconds with writes a disk must be slow, so that a hiccup does not count.
	minSlowSeconds = 10
)

// TransferOffSlowDisk hands leadership over when the other masters would commit much faster without
// this one. It runs until ctx ends.
func (t *Transferrer) TransferOffSlowDisk(ctx context.Context) {
	slow, prevWrites := 0, uint64(0)
	for await.Sleep(ctx, aligned.Next(time.Second)) {
		own, writes := t.Store.RecentFsync()
		l, _ := t.Leader.Get()
		to := ""
		if l.Self && own > slowFsyncThreshold {
			to = t.findFasterLeader(t.Replica.Raft(), own)
		}
		if to == "" {
			slow = 0
		} else if writes > prevWrites {
			slow++
		}
		if prevWrites = writes; slow < minSlowSeconds {
			continue
		}
		slow = 0
		t.Log.Warn("disk is slow, handing leadership over", slog.String("peer", to), slog.Duration("dur", own))
		if err := t.TransferLeadership(ctx, to); err != nil {
			t.Log.Warn("leadership not handed over", slog.Any("err", err))
		}
	}
}

// findFasterLeader returns the name of the voter with the fastest disk, if a quorum of the voters writes much
// faster than own, and otherwise "".
func (t *Transferrer) findFasterLeader(rf *raft.Raft, own time.Duration) (name string) {
	voters, fast, best := peers.Voters(rf), 0, own
	end := peers.EndOfLog(rf)
	for _, s := range voters {
		status, ok := t.Peers.FreshState(s.ID)
		if !ok || !status.Running || status.Fsync()*minSpeedup > own || logLag(end, t.Applier.Index(), status) > maxSuccessorLag {
			continue
		}
		if fast++; status.Fsync() < best && !status.DiskLow { // one without space would hand leadership back
			name, best = peers.NameOf(s.ID), status.Fsync()
		}
	}
	if fast <= len(voters)/2 {
		return ""
	}
	return name
}

// TransferOffFullDisk hands leadership to a master with more space, if there is one.
func (t *Transferrer) TransferOffFullDisk(ctx context.Context) {
	if l, _ := t.Leader.Get(); !l.Self {
		return
	}
	if err := t.TransferLeadership(ctx, ""); err != nil {
		t.Log.Debug("leadership not handed over", slog.Any("err", err))
	}
}
