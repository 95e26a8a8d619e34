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
	// slowFsync is the duration of a write from which a faster leader is worth a hand-over.
	slowFsync = 100 * time.Millisecond
	// muchFaster is the factor by which another disk must be faster. Leadership therefore does not move
	// between disks that are about equally slow.
	muchFaster = 4
	// slowSeconds is in how many seconds with writes a disk must be slow, so that a hiccup does not count.
	slowSeconds = 10
)

// TransferOffSlowDisk hands leadership over when the other masters would commit much faster without
// this one. It runs until ctx ends.
func (h *Transferrer) TransferOffSlowDisk(ctx context.Context) {
	slow, before := 0, uint64(0)
	for await.Sleep(ctx, aligned.Next(time.Second)) {
		own, writes := h.Store.RecentFsync()
		l, _ := h.Leader.Get()
		to := ""
		if l.Self && own > slowFsync {
			to = h.fasterLeader(h.Replica.Raft(), own)
		}
		if to == "" {
			slow = 0
		} else if writes > before {
			slow++
		}
		if before = writes; slow < slowSeconds {
			continue
		}
		slow = 0
		h.Log.Warn("disk is slow, handing leadership over", slog.String("peer", to), slog.Duration("dur", own))
		if err := h.TransferLeadership(ctx, to); err != nil {
			h.Log.Warn("leadership not handed over", slog.Any("err", err))
		}
	}
}

// fasterLeader returns the name of the voter with the fastest disk, if a quorum of the voters writes much
// faster than own, and otherwise "".
func (h *Transferrer) fasterLeader(rf *raft.Raft, own time.Duration) (name string) {
	voters, fast, best := peers.Voters(rf), 0, own
	end := peers.EndOfLog(rf)
	for _, s := range voters {
		seen, ok := h.Peers.FreshState(s.ID)
		if !ok || !seen.Running || seen.Fsync()*muchFaster > own || entriesLacked(end, h.Applier.Index(), seen) > nearlyWhole {
			continue
		}
		if fast++; seen.Fsync() < best && !seen.DiskLow { // one without space would hand leadership back
			name, best = peers.NameOf(s.ID), seen.Fsync()
		}
	}
	if fast <= len(voters)/2 {
		return ""
	}
	return name
}

// TransferOffFullDisk hands leadership to a master with more space, if there is one.
func (h *Transferrer) TransferOffFullDisk(ctx context.Context) {
	if l, _ := h.Leader.Get(); !l.Self {
		return
	}
	if err := h.TransferLeadership(ctx, ""); err != nil {
		h.Log.Debug("leadership not handed over", slog.Any("err", err))
	}
}
