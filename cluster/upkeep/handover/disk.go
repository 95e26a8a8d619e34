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

// Every commit waits for the leader's disk, but only for the disks of the fastest followers. A
// leader whose disk is slow but not hung still sends heartbeats, so it is only replaced if it hands
// leadership over.

const (
	// slowFsyncThreshold is the write latency above which a handover to a faster master is
	// worthwhile.
	slowFsyncThreshold = 100 * time.Millisecond
	// minSpeedup is the factor by which another disk must be faster. It keeps leadership from
	// moving between disks that are about equally slow.
	minSpeedup = 4
	// minSlowSeconds is for how many seconds the disk must stay slow, so that a brief stall does
	// not count. Only seconds with writes are counted.
	minSlowSeconds = 10
)

// TransferOffSlowDisk hands leadership over whenever the other masters would commit much faster
// without this one. It runs until ctx is done.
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
		prevWrites = writes
		if slow < minSlowSeconds {
			continue
		}
		slow = 0
		t.Log.Warn("disk is slow, handing leadership over", slog.String("peer", to), slog.Duration("dur", own))
		if err := t.TransferLeadership(ctx, to); err != nil {
			t.Log.Warn("failed to transfer leadership", slog.Any("err", err))
		}
	}
}

// findFasterLeader returns the name of the voter with the fastest disk, if a quorum of the voters
// writes at least minSpeedup times as fast as the latency own. Otherwise it returns "".
func (t *Transferrer) findFasterLeader(rf *raft.Raft, own time.Duration) (name string) {
	voters := peers.Voters(rf)
	fast := 0
	best := own
	end := peers.EndOfLog(rf)
	for _, s := range voters {
		status, ok := t.Peers.FreshState(s.ID)
		if !ok || !status.Running || status.Fsync()*minSpeedup > own || logLag(end, status) > maxSuccessorLag {
			continue
		}
		fast++
		if status.Fsync() < best && !status.DiskLow { // a master with a low disk would hand leadership back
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
		t.Log.Debug("failed to transfer leadership", slog.Any("err", err))
	}
}
