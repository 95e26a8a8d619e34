package membership

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

const (
	// A master without a leader logs an error after leaderlessLogDelay, and repeats it every
	// leaderlessLogInterval.
	leaderlessLogDelay    = 30 * time.Second
	leaderlessLogInterval = 5 * time.Minute
)

// runAutopilot updates member addresses and removes replaced members while this master is the
// leader. While there is no leader, it periodically logs advice for the operator.
func (mgr *Coordinator) runAutopilot(ctx context.Context) {
	nextLogAt := time.Now().Add(leaderlessLogDelay)
	for await.Sleep(ctx, aligned.Next(peers.PingInterval)) {
		l, _ := mgr.Leader.Get()
		switch {
		case l.Name != "":
			nextLogAt = time.Now().Add(leaderlessLogDelay)
		case time.Now().After(nextLogAt):
			nextLogAt = time.Now().Add(leaderlessLogInterval)
			mgr.Log.Error("no leader: start the masters that are down and check the network; if a majority is permanently lost, see taskraft cluster recover --help",
				slog.Any("unreachable", mgr.Peers.Unresponsive()))
		}
		if l.Self {
			mgr.updateAddresses()
			mgr.removeReplaced(ctx)
		}
	}
}

// updateAddresses writes the changed address of at most one member to the Raft configuration. Raft
// forbids duplicate addresses, so members that have swapped addresses keep their old ones in the
// configuration. The transport still dials them at their current addresses.
func (mgr *Coordinator) updateAddresses() {
	conf := mgr.Replica.Raft().GetConfiguration()
	servers := conf.Configuration().Servers
	for _, s := range servers {
		addr := mgr.Self.Raft
		if s.ID != mgr.Peers.Self {
			status, ok := mgr.Peers.FreshState(s.ID)
			addr = mgr.Port.AddrOf(peers.Endpoint(s))
			if !ok || status.Raft != addr {
				continue
			}
		}
		if slices.ContainsFunc(servers, func(o raft.Server) bool { return string(o.Address) == addr }) {
			continue
		}
		// AddNonvoter only updates the address of an existing member. It does not demote a voter.
		err := mgr.withChangeLock(func(rf *raft.Raft) error {
			return mgr.awaitChange(rf.AddNonvoter(s.ID, raft.ServerAddress(addr), conf.Index(), configChangeTimeout))
		})
		if err != nil {
			mgr.Log.Debug("failed to change member's address", slog.String("peer", string(s.ID)), slog.Any("err", err))
		} else {
			mgr.Log.Info("member's address changed", slog.String("peer", string(s.ID)), slog.String("raft", addr))
		}
		return
	}
}

// Replacement describes the members that this master may have replaced, which are those that have
// not responded since it joined. It returns nil if all members have responded.
func (mgr *Coordinator) Replacement() *peers.Replacement {
	if unheard := mgr.Peers.Unheard(); len(unheard) > 0 {
		return &peers.Replacement{Unheard: unheard, Before: len(mgr.Dir.Identity().Peers) - 1}
	}
	return nil
}

// Replaced returns the ids of the members that have been replaced. A member counts as replaced if
// it has not responded since a new, healthy voter joined. In addition, the cluster must have more
// voters than before that join, so that removing the member does not shrink it below that size.
func (mgr *Coordinator) Replaced(servers []raft.Server) (ids []string) {
	voters := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	for _, s := range voters {
		var r *peers.Replacement
		if s.ID == mgr.Peers.Self {
			r = mgr.Replacement()
		} else if status, ok := mgr.Peers.FreshState(s.ID); ok && status.Running && !status.DiskLow {
			r = status.Replacement
		}
		if r != nil && len(voters) > r.Before {
			ids = append(ids, r.Unheard...)
		}
	}
	return ids
}

// removeReplaced removes at most one member that has been down for RemoveReplacedAfter and that a
// healthy voter has replaced. It keeps a member that may have the only copy of some tasks, because
// removing it would clear the alarm.
func (mgr *Coordinator) removeReplaced(ctx context.Context) {
	if mgr.RemoveReplacedAfter == 0 {
		return
	}
	conf := mgr.Replica.Raft().GetConfiguration()
	replaced := mgr.Replaced(conf.Configuration().Servers)
	for _, s := range mgr.Peers.Others() {
		since := mgr.Started
		if status, ok := mgr.Peers.LastState(s.ID); ok {
			since = status.At
		}
		if mgr.AtRisk(s.ID) || !slices.Contains(replaced, string(s.ID)) || time.Since(since) < max(mgr.RemoveReplacedAfter, peers.PongTTL) {
			continue
		}
		err := mgr.withChangeLock(func(rf *raft.Raft) error {
			if err := mgr.CheckQuorumWithout(ctx, rf, s); err != nil {
				return err
			}
			if err := mgr.checkHistoryWithout(ctx, s); err != nil {
				return err
			}
			return mgr.awaitChange(rf.RemoveServer(s.ID, conf.Index(), configChangeTimeout))
		})
		if err != nil {
			mgr.Log.Debug("failed to remove replaced member", slog.String("peer", string(s.ID)), slog.Any("err", err))
		} else {
			mgr.Log.Warn("member removed: it is down, and a new master has replaced it", slog.String("peer", string(s.ID)), slog.Duration("dur", time.Since(since)))
		}
		return
	}
}
