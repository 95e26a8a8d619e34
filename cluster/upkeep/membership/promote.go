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
	promoteInterval = time.Second
	// catchUpPollInterval is the pause while a member has no vote yet.
	catchUpPollInterval = 50 * time.Millisecond
)

// promoteLoop gives members without a vote theirs once they have caught up, while this
// node leads. Every leader does so: a member that was added needs nothing but to catch up,
// whatever becomes of the leader that added it.
func (mgr *Manager) promoteLoop(ctx context.Context) {
	for {
		wait := aligned.Next(promoteInterval)
		if l, _ := mgr.Leader.Get(); l.Self {
			conf := mgr.Replica.Raft().GetConfiguration()
			servers := conf.Configuration().Servers
			if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage != raft.Voter }); i >= 0 {
				wait = catchUpPollInterval
				mgr.promoteOne(ctx, servers[i], conf.Index())
			}
		}
		if !await.Sleep(ctx, wait) {
			return
		}
	}
}

// promoteOne gives one member its vote if it has caught up by now.
func (mgr *Manager) promoteOne(ctx context.Context, s raft.Server, index uint64) {
	if !mgr.hasCaughtUp(ctx, s) || !mgr.changeMu.TryLock() {
		return
	}
	defer mgr.changeMu.Unlock()
	if err := mgr.awaitChange(mgr.Replica.Raft().AddVoter(s.ID, s.Address, index, configChangeTimeout)); err != nil {
		mgr.Log.Debug("member not promoted", slog.String("peer", string(s.ID)), slog.Any("err", err))
		return
	}
	mgr.Log.Info("member promoted", slog.String("peer", string(s.ID)))
	mgr.recordsStale.Notify()
}

// hasCaughtUp reports whether a member applies within a heartbeat's time everything that
// this node had applied when it was asked: from then on the majority can rest on it.
func (mgr *Manager) hasCaughtUp(ctx context.Context, s raft.Server) bool {
	target := mgr.Applier.Index()
	ctx, cancel := context.WithTimeout(ctx, mgr.Heartbeat)
	defer cancel()
	for {
		if err := mgr.Peers.Ping(ctx, s); err != nil {
			return false
		}
		if status, ok := mgr.Peers.LastState(s.ID); ok && status.Running && status.Applied >= target {
			return true
		}
		if !await.Sleep(ctx, peers.RetryInterval/4) {
			return false
		}
	}
}
