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
	promoteEvery = time.Second
	// promoteSoon is the pause while a member has no vote yet.
	promoteSoon = 50 * time.Millisecond
)

// promote gives members without a vote theirs once they have caught up, while this
// node leads. Every leader does so: a member that was added needs nothing but to catch up,
// whatever becomes of the leader that added it.
func (k *Manager) promote(ctx context.Context) {
	for {
		wait := aligned.Next(promoteEvery)
		if l, _ := k.Leader.Get(); l.Self {
			conf := k.Replica.Raft().GetConfiguration()
			servers := conf.Configuration().Servers
			if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter }); i >= 0 {
				wait = promoteSoon
				k.promoteOne(ctx, servers[i], conf.Index())
			}
		}
		if !await.Sleep(ctx, wait) {
			return
		}
	}
}

// promoteOne gives one member its vote if it has caught up by now.
func (k *Manager) promoteOne(ctx context.Context, s raft.Server, index uint64) {
	if !k.caughtUp(ctx, s) || !k.changing.TryLock() {
		return
	}
	defer k.changing.Unlock()
	if err := k.awaitChange(k.Replica.Raft().AddVoter(s.ID, s.Address, index, changeWithin)); err != nil {
		k.Log.Debug("member not promoted", slog.String("peer", string(s.ID)), slog.Any("err", err))
		return
	}
	k.Log.Info("member promoted", slog.String("peer", string(s.ID)))
	k.recordsDue.Notify()
}

// caughtUp reports whether a member applies within a heartbeat's time everything that
// this node had applied when it was asked: from then on the majority can rest on it.
func (k *Manager) caughtUp(ctx context.Context, s raft.Server) bool {
	target := k.Applier.Index()
	ctx, cancel := context.WithTimeout(ctx, k.Heartbeat)
	defer cancel()
	for {
		if err := k.Peers.Ping(ctx, s); err != nil {
			return false
		}
		if seen, ok := k.Peers.LastState(s.ID); ok && seen.Running && seen.Applied >= target {
			return true
		}
		if !await.Sleep(ctx, peers.RetryInterval/4) {
			return false
		}
	}
}
