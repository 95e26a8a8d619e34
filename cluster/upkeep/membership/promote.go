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
	// catchUpPollInterval replaces promoteInterval while a member is not yet a voter.
	catchUpPollInterval = 50 * time.Millisecond
)

// promoteLoop promotes non-voters once they have caught up, whenever this master is the leader.
// Every leader does this, so a new member is promoted even if the leader that added it has been
// replaced.
func (mgr *Coordinator) promoteLoop(ctx context.Context) {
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

// promoteOne promotes a member to a voter if it has caught up.
func (mgr *Coordinator) promoteOne(ctx context.Context, s raft.Server, index uint64) {
	if !mgr.hasCaughtUp(ctx, s) || !mgr.changeMu.TryLock() {
		return
	}
	defer mgr.changeMu.Unlock()
	if err := mgr.awaitChange(mgr.Replica.Raft().AddVoter(s.ID, s.Address, index, configChangeTimeout)); err != nil {
		mgr.Log.Debug("failed to promote member", slog.String("peer", string(s.ID)), slog.Any("err", err))
		return
	}
	mgr.Log.Info("member promoted", slog.String("peer", string(s.ID)))
	mgr.recordsStale.Notify()
}

// hasCaughtUp reports whether a member reaches this master's current applied index within one
// heartbeat timeout. Such a member is fast enough to be part of the quorum.
func (mgr *Coordinator) hasCaughtUp(ctx context.Context, s raft.Server) bool {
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
