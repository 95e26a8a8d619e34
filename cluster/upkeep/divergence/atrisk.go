package divergence

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/replica"
	"github.com/taskraft/taskraft/cluster/consensus/transport"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// A majority can lose entries that it has acknowledged, for example if a machine is restored from
// an old copy of its disk and elects a leader together with a lagging master. When a master that
// still has those entries returns, either Raft would delete them there too, or its state differs
// from the others'. In both cases that master stops permanently and preserves its data, which
// "taskraft cluster recover" can read. The other masters raise an alarm until it is removed or
// replaced.

// atRiskRange is the range of log entries that may exist only on a master that is stopping
// permanently. Some earlier entries may be affected too. From is 0 if the divergence was detected
// by comparing state hashes, which does not reveal the first entry that differs.
type atRiskRange struct{ From, To uint64 }

const (
	// persistCommittedInterval is how often a master writes its commit index to disk.
	persistCommittedInterval = time.Second
)

// persistCommittedLoop periodically persists the index of the last applied entry as committed,
// until ctx is done, and then one last time. It abandons a write that hangs.
func (c *Checker) persistCommittedLoop(ctx context.Context) {
	persisted := uint64(0)
	for running := true; running; {
		running = await.Sleep(ctx, aligned.Next(persistCommittedInterval))
		index := c.Applier.Index()
		if index == persisted || c.DiskHangs() {
			continue
		}
		writeCtx, cancel := context.WithTimeout(context.Background(), replica.IsolationTimeout)
		if err := await.Call(writeCtx, func() error { return c.Store.RaiseCommitted(index) }); err != nil {
			c.Log.Debug("failed to persist the commit index", slog.Any("err", err))
		} else {
			persisted = index
		}
		cancel()
	}
}

// OnCommittedConflict is called by the log store when the leader's entries conflict with committed
// entries, which the store keeps. It schedules a comparison of the logs, and does not block.
func (c *Checker) OnCommittedConflict(from, to uint64) {
	c.Log.Error("the leader's entries conflict with committed entries, which are kept", slog.Uint64("from", from), slog.Uint64("to", to))
	c.compareRequested.Notify()
}

// stopPermanently condemns the data directory, notifies the other masters, and stops this master
// with a fatal error. Only the first call has an effect.
func (c *Checker) stopPermanently(r atRiskRange, reason error) {
	if !c.stopping.Swap(true) {
		c.Fail(&fault.Error{Kind: fault.Disk, Err: c.condemnAndNotify(r, reason)})
	}
}

// condemnAndNotify marks the data directory so that no master can start from it, and tells the
// other masters which entries are at risk. It returns reason, joined with any error from marking
// the directory.
func (c *Checker) condemnAndNotify(r atRiskRange, reason error) error {
	err := errors.Join(reason, c.Dir.Condemn(reason.Error()))
	ctx, cancel := context.WithTimeout(context.Background(), peers.NotifyTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range c.Peers.Others() {
		wg.Go(func() {
			if err := c.Peers.Call(ctx, s, methodAtRisk, r, nil); err != nil {
				c.Log.Warn("failed to notify peer of permanent shutdown", slog.String("peer", string(s.ID)), slog.Any("err", err))
			}
		})
	}
	wg.Wait()
	return err
}

// handleAtRisk records that the calling member is stopping permanently.
func (c *Checker) handleAtRisk(_ context.Context, from transport.Caller, r atRiskRange) (struct{}, error) {
	c.Log.Error("a diverged master has stopped and may have the only copy of acknowledged tasks: check its log, and save them with cluster recover",
		slog.String("peer", from.ID), slog.Uint64("from", r.From), slog.Uint64("to", r.To))
	c.stoppedMembers.Store(raft.ServerID(from.ID), r)
	return struct{}{}, nil
}

// TasksAtRisk reports whether a member has stopped permanently and has not been replaced yet.
func (c *Checker) TasksAtRisk() bool {
	return slices.ContainsFunc(c.Peers.Others(), func(s raft.Server) bool { return c.AtRisk(s.ID) })
}
