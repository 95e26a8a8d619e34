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

// CheckData verifies this master's data against the other masters before Raft starts. It fails if
// the data is an old copy, conflicts with the majority's log, or belongs to a master that is still
// running.
func (c *Checker) CheckData(snapshots []*raft.SnapshotMeta) error {
	if !c.FormedBefore {
		return nil
	}
	members, err := c.Store.Configuration()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	if len(snapshots) > 0 {
		c.startupSnapshotEnd.Store(&peers.LogEnd{Term: snapshots[0].Term, Index: snapshots[0].Index})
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
		oldCopyErr = c.checkNotOldCopy(ctx, snapshots)
		if oldCopyErr != nil {
			cancel()
		}
	})
	wg.Go(func() { conflictErr = c.checkLogAtStartup(ctx) })
	wg.Wait()
	return cmp.Or(oldCopyErr, conflictErr)
}

// checkNotOldCopy asks the other masters for the highest index that they have seen this master
// apply. If the local data ends before that index, it is an old copy, and its vote could elect a
// leader that is missing committed entries. The data directory is then condemned, so that the
// master must rejoin. Masters that do not respond quickly are skipped.
func (c *Checker) checkNotOldCopy(ctx context.Context, snapshots []*raft.SnapshotMeta) error {
	end, err := c.Store.LastIndex()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	// The floor is the index of the newest snapshot that this master has completed. Count it too,
	// so that data that has only lost its snapshot is not mistaken for an old copy.
	floor, err := c.Store.Floor()
	if err != nil {
		return fault.FromDataDirError(err)
	}
	end = max(end, floor)
	if len(snapshots) > 0 {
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

// checkNotDuplicate fails if this data directory is a copy of a master that is still running at the
// address in the Raft configuration. A copy with the same settings advertises that address too. The
// other masters can only tell the two apart by which one connects first, and might stop the
// original.
func (c *Checker) checkNotDuplicate(ctx context.Context) error {
	old := c.Peers.OwnAddress()
	moved, timeout := old != c.Self.Raft, peers.JoinerProbeTimeout
	if old == "" || (!moved && old == c.Bind) {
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

// ownAddressTimeout limits the check of this master's own advertised address. A master that cannot
// reach that address, as behind some NATs, is delayed by this long at every start.
const ownAddressTimeout = time.Second
