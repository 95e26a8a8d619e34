package divergence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
)

// CheckData compares this master's data with what the others know, before Raft starts.
func (c *Checker) CheckData(snapshots []*raft.SnapshotMeta) error {
	if !c.FormedBefore {
		return nil
	}
	members, err := c.Store.Configuration()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	if len(snapshots) > 0 {
		c.snapshotAtStart.Store(&peers.LogEnd{Term: snapshots[0].Term, Index: snapshots[0].Index})
		if members == nil {
			members = &snapshots[0].Configuration
		}
	}
	if members != nil && len(members.Servers) > 0 {
		c.Peers.SetInitialMembers(members.Servers)
	}
	if err := c.checkNotDuplicate(c.ctx); err != nil {
		return err
	}
	c.Peers.Find(c.ctx, c.Listed, peers.OptionalTimeout)
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var oldCopyErr, conflictErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		if oldCopyErr = c.checkNotOldCopy(ctx, snapshots); oldCopyErr != nil {
			cancel()
		}
	})
	wg.Go(func() { conflictErr = c.checkLogAtStartup(ctx) })
	wg.Wait()
	return cmp.Or(oldCopyErr, conflictErr)
}

// checkNotOldCopy asks the other masters, before Raft starts on data that was there before, how far
// they have heard this one apply the log. A master that now has less was started from an old
// copy of its data: with its vote a leader could be elected that lacks committed entries.
// It must join anew. Masters that do not answer soon are not waited for.
func (c *Checker) checkNotOldCopy(ctx context.Context, snapshots []*raft.SnapshotMeta) error {
	end, err := c.Store.LastIndex()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	floor, err := c.Store.Floor() // a snapshot that is lost is no sign of an old copy
	if err != nil {
		return fault.FromDataDirError(err)
	}
	if end = max(end, floor); len(snapshots) > 0 {
		end = max(end, snapshots[0].Index)
	}
	ctx, cancel := context.WithTimeout(ctx, peers.OptionalTimeout)
	defer cancel()
	own := c.Dir.Identity()
	for _, a := range c.Peers.IdentifyAll(ctx, c.Peers.List()) {
		if a == nil || a.ClusterID != own.ClusterID || a.Heard[own.ServerID()] <= end {
			continue
		}
		err := fmt.Errorf("this data is an old copy: it ends at entry %d, and %s knows that this master had entry %d: empty the directory and start with --rejoin",
			end, a.Name, a.Heard[own.ServerID()])
		return &fault.Error{Kind: fault.Disk, Err: errors.Join(err, c.Dir.Condemn(err.Error()))}
	}
	return nil
}

// checkNotDuplicate refuses to start a copy of a master that still runs at the address in the configuration.
// A copy with the same settings advertises that address too. The other masters tell the two apart only by which
// connects first, and might stop the original.
func (c *Checker) checkNotDuplicate(ctx context.Context) error {
	old := c.Peers.OwnAddress()
	moved, timeout := old != c.Self.Raft, peers.JoinerProbeTimeout
	if old == "" || !moved && old == c.Bind {
		return nil
	}
	if !moved {
		timeout = ownAddressTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if a, err := c.Peers.Identify(ctx, old); err == nil && a.Incarnation == c.Dir.Identity().Incarnation && a.Boot != c.Peers.Port.Boot() {
		return &fault.Error{Kind: fault.Identity, Err: fmt.Errorf("another live process runs with this master's identity at %s: this data directory is a copy of its data", old)}
	}
	if moved {
		c.Log.Info("raft address changed", slog.String("from", old), slog.String("to", c.Self.Raft))
	}
	return nil
}

// ownAddressTimeout delays each start of a master that cannot reach its own advertised address, as behind some NATs.
const ownAddressTimeout = time.Second
