package reclaim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/fsm"
)

// A compaction of the data directory removes what the table no longer has: it repacks the blocks that tasks have
// left, takes a snapshot that replaces the older ones and the log, and sweeps the spool files.

const (
	// minTailLimitBytes caps the entries that a compaction keeps for followers even if no tail is wanted. With large
	// entries, MinTrailingEntries of them would be most of the directory.
	minTailLimitBytes = 4 << 20
	// cleanupDelay is how long the cleanups of a collection are given to close their files.
	cleanupDelay = 200 * time.Millisecond
	// repackBatchSize is how many blocks are repacked under the table's lock.
	repackBatchSize = 8
	// maxErasePasses is how often a compaction that must erase tries. One pass may lack the room for all blocks, or
	// find files that the next has to rewrite.
	maxErasePasses = 4
)

// Compact frees the disk space that this master no longer needs, the tail of the log included, and erases
// deleted tasks from snapshots and spool files. It returns the size of the data directory before and after, in
// bytes. Errors: *NotLeaderError before the master has applied anything, ctx's, those of taking a snapshot, and
// the reason why deleted tasks could not be erased.
func (c *Compactor) Compact(ctx context.Context) (before, after int64, err error) {
	if c.Snapshots() == nil || c.Applier.Index() == 0 {
		return 0, 0, c.Replica.NotLeader()
	}
	catchUpCtx, cancel := context.WithTimeout(ctx, peers.ConfirmTimeout)
	defer cancel()
	_ = c.CatchUp(catchUpCtx) // with the caller's last deletion; a master without a leader compacts too
	_, erase := c.countDeletions(ctx)
	return c.compact(ctx, 0, 0, erase)
}

// compact keeps a tail of the log of so many bytes, but no entry up to the index through. With erase, it fails if
// snapshots or spool files keep anything that the table had lost before.
func (c *Compactor) compact(ctx context.Context, tail int64, through uint64, erase bool) (before, after int64, err error) {
	s := c.Snapshots()
	for !c.compacting.CompareAndSwap(false, true) { // two would count on the same room
		if !await.Sleep(ctx, cleanupDelay) {
			return 0, 0, ctx.Err()
		}
	}
	defer c.compacting.Store(false)
	before = c.Dir.Usage()
	for range maxErasePasses {
		repackErr := c.repack(ctx)
		collectGarbage(ctx) // so that the snapshot knows which files are nearly empty, and moves the rest out of them
		entries := min(s.Trailing(tail), c.Store.TailEntries(max(tail, minTailLimitBytes)), c.Replica.Raft().LastIndex()-through)
		order := &snapshots.SweepRequest{Evacuate: erase}
		if err = s.TakeAndSweep(ctx, max(entries, 1), order); err != nil || !erase {
			break
		}
		if err = cmp.Or(repackErr, order.Left); err == nil {
			break
		}
		err = fmt.Errorf("erase deleted tasks: %w", err)
	}
	c.Store.ReleaseSpareSpace(true)
	collectGarbage(ctx)
	if err != nil {
		return 0, 0, fmt.Errorf("compact the data directory: %w", err)
	}
	after = c.Dir.Usage()
	c.Log.Info("data directory compacted", slog.Int64("before", before), slog.Int64("after", after))
	return before, after, nil
}

// repack repacks the table's stale blocks. The old ones keep their space until the next sweep, so it uses at most
// half of the room, and does not make the disk low. It leaves the table's lock free for two thirds of the time.
func (c *Compactor) repack(ctx context.Context) (err error) {
	space := c.Disk.Now()
	available := space.AboveReserve()
	if !space.IsLow() {
		available = space.AboveWatermark()
	}
	limit := c.Spills.Offered() + available/2
	var stale []fsm.StaleBlock
	c.State.View(func(m *fsm.Machine) { stale = m.StaleBlocks() })
	for batch := range slices.Chunk(stale, repackBatchSize) {
		if c.Spills.Offered() >= limit {
			return errors.New("the disk has no room to rewrite the tasks beside them")
		}
		var start time.Time
		c.State.UpdateOrStayLocked(func(m *fsm.Machine) {
			start = time.Now()
			err = cmp.Or(m.Repack(batch), err)
		})
		if !await.Sleep(ctx, 2*time.Since(start)) {
			return ctx.Err()
		}
	}
	return err
}

// collectGarbage frees the files that nothing refers to any more.
func collectGarbage(ctx context.Context) {
	runtime.GC()
	await.Sleep(ctx, cleanupDelay)
}
