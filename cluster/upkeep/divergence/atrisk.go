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

// A majority can lose entries that it had confirmed, for example when a machine comes back
// from an old copy of its disk and elects a leader with a master that was behind. When a master
// that still has them returns, Raft would delete them there, too, or its table differs from
// the others'. Either way it ends, for good, and keeps its data, which cluster recover
// reads. The others raise an alarm until it is removed or replaced.

// atRiskRange says which entries a member that ends may be the only one to have, and perhaps some
// before them; From is 0 when only the tables are known to differ.
type atRiskRange struct{ From, To uint64 }

const (
	// persistCommittedInterval is how often a master remembers durably what is committed.
	persistCommittedInterval = time.Second
)

// persistCommittedLoop remembers what is committed until ctx ends, and then once more. It leaves a
// write behind that does not return.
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
			c.Log.Debug("committed index not remembered", slog.Any("err", err))
		} else {
			persisted = index
		}
		cancel()
	}
}

// OnCommittedConflict is called by the log store, which must not wait, when the leader has other
// entries in the place of committed ones.
func (c *Checker) OnCommittedConflict(from, to uint64) {
	c.Log.Error("the leader has other entries in the place of committed ones, which are kept", slog.Uint64("from", from), slog.Uint64("to", to))
	c.compareRequested.Notify()
}

// stopPermanently ends this master with the reason, from whose data none starts any more, and
// tells the others what may be there alone.
func (c *Checker) stopPermanently(r atRiskRange, reason error) {
	if !c.stopping.Swap(true) {
		c.Fail(&fault.Error{Kind: fault.Disk, Err: c.condemnAndNotify(r, reason)})
	}
}

// condemnAndNotify makes this master's data one that none starts from, and tells the others.
func (c *Checker) condemnAndNotify(r atRiskRange, reason error) error {
	err := errors.Join(reason, c.Dir.Condemn(reason.Error()))
	ctx, cancel := context.WithTimeout(context.Background(), peers.NotifyTimeout)
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range c.Peers.Others() {
		wg.Go(func() {
			if err := c.Peers.Call(ctx, s, methodAtRisk, r, nil); err != nil {
				c.Log.Warn("master not told that this one ends for good", slog.String("peer", string(s.ID)), slog.Any("err", err))
			}
		})
	}
	wg.Wait()
	return err
}

// handleAtRisk takes the word of a member that ends for good.
func (c *Checker) handleAtRisk(_ context.Context, from transport.Caller, r atRiskRange) (struct{}, error) {
	c.Log.Error("a master has ended whose table differs: acknowledged tasks may be there alone: look at its log, and save them with cluster recover",
		slog.String("peer", from.ID), slog.Uint64("from", r.From), slog.Uint64("to", r.To))
	c.stoppedMembers.Store(raft.ServerID(from.ID), r)
	return struct{}{}, nil
}

// TasksAtRisk reports whether a member has ended for good and was not replaced yet.
func (c *Checker) TasksAtRisk() bool {
	return slices.ContainsFunc(c.Peers.Others(), func(s raft.Server) bool { return c.AtRisk(s.ID) })
}
