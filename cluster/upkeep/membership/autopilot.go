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
	// A master logs that it has no leader after leaderlessAfter, and again every leaderlessEvery.
	leaderlessAfter = 30 * time.Second
	leaderlessEvery = 5 * time.Minute
)

// tendMembers keeps the configuration in step with the members while this node leads, and says what to do
// while none does.
func (k *Manager) tendMembers(ctx context.Context) {
	complain := time.Now().Add(leaderlessAfter)
	for await.Sleep(ctx, aligned.Next(peers.PingInterval)) {
		l, _ := k.Leader.Get()
		switch {
		case l.Name != "":
			complain = time.Now().Add(leaderlessAfter)
		case time.Now().After(complain):
			complain = time.Now().Add(leaderlessEvery)
			k.Log.Error("no leader: start the masters that are down and check the network; if a majority is permanently lost, see taskraft cluster recover --help",
				slog.Any("unreachable", k.Peers.Unresponsive()))
		}
		if l.Self {
			k.recordAddresses()
			k.removeReplaced(ctx)
		}
	}
}

// recordAddresses puts the new address of one member into the configuration. Raft allows no address twice, so
// members that have swapped theirs keep the old ones there, and are found all the same.
func (k *Manager) recordAddresses() {
	conf := k.Replica.Raft().GetConfiguration()
	servers := conf.Configuration().Servers
	for _, s := range servers {
		addr := k.Self.Raft
		if s.ID != k.Peers.Self {
			seen, ok := k.Peers.FreshState(s.ID)
			if addr = k.Port.AddrOf(peers.Endpoint(s)); !ok || seen.Raft != addr {
				continue
			}
		}
		if slices.ContainsFunc(servers, func(o raft.Server) bool { return string(o.Address) == addr }) {
			continue
		}
		err := k.change(func(rf *raft.Raft) error { // a voter keeps its vote
			return k.awaitChange(rf.AddNonvoter(s.ID, raft.ServerAddress(addr), conf.Index(), changeWithin))
		})
		if err != nil {
			k.Log.Debug("member's address not changed", slog.String("peer", string(s.ID)), slog.Any("err", err))
		} else {
			k.Log.Info("member's address changed", slog.String("peer", string(s.ID)), slog.String("raft", addr))
		}
		return
	}
}

// Replacement returns nil if all members have responded since this master joined.
func (k *Manager) Replacement() *peers.Replacement {
	if unheard := k.Peers.Unheard(); len(unheard) > 0 {
		return &peers.Replacement{Unheard: unheard, Before: len(k.Dir.Identity().Peers) - 1}
	}
	return nil
}

// Replaced returns the members that a healthy voter has replaced. Removing one leaves at least as many voters as
// there were before its replacement joined.
func (k *Manager) Replaced(servers []raft.Server) (ids []string) {
	voters := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	for _, s := range voters {
		var r *peers.Replacement
		if s.ID == k.Peers.Self {
			r = k.Replacement()
		} else if seen, ok := k.Peers.FreshState(s.ID); ok && seen.Running && !seen.DiskLow {
			r = seen.Replacement
		}
		if r != nil && len(voters) > r.Before {
			ids = append(ids, r.Unheard...)
		}
	}
	return ids
}

// removeReplaced removes one voter that has been down for long, if a healthy voter has replaced it. One that may
// have the only copy of some tasks stays, because its alarm would go with it.
func (k *Manager) removeReplaced(ctx context.Context) {
	if k.RemoveReplacedAfter == 0 {
		return
	}
	conf := k.Replica.Raft().GetConfiguration()
	replaced := k.Replaced(conf.Configuration().Servers)
	for _, s := range k.Peers.Others() {
		since := k.Started
		if seen, ok := k.Peers.LastState(s.ID); ok {
			since = seen.At
		}
		if k.AtRisk(s.ID) || !slices.Contains(replaced, string(s.ID)) || time.Since(since) < max(k.RemoveReplacedAfter, peers.PongTTL) {
			continue
		}
		err := k.change(func(rf *raft.Raft) error {
			if err := k.CheckQuorumWithout(ctx, rf, s); err != nil {
				return err
			}
			if err := k.checkHistoryWithout(ctx, s); err != nil {
				return err
			}
			return k.awaitChange(rf.RemoveServer(s.ID, conf.Index(), changeWithin))
		})
		if err != nil {
			k.Log.Debug("replaced member not removed", slog.String("peer", string(s.ID)), slog.Any("err", err))
		} else {
			k.Log.Warn("member removed: it is down, and a new master has replaced it", slog.String("peer", string(s.ID)), slog.Duration("dur", time.Since(since)))
		}
		return
	}
}
