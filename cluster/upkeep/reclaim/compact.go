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

// A compaction removes data that is no longer in the state from the data directory. Tasks are
// stored in blocks, so it first rewrites the blocks that contain removed tasks. It then takes a
// snapshot, which replaces the older snapshots and the log. Finally it frees the unused parts of
// the temporary (spool) files that hold blocks on disk.

const (
	// minTailLimitBytes limits the size of the entries that a compaction keeps for followers if a
	// smaller tail, or none, is requested. With large entries, MinTrailingEntries of them would
	// take up most of the directory.
	minTailLimitBytes = 4 << 20
	// cleanupDelay is how long to wait after a garbage collection for the cleanup functions to
	// close their files.
	cleanupDelay = 200 * time.Millisecond
	// repackBatchSize is how many blocks are repacked while holding the state's lock once.
	repackBatchSize = 8
	// maxErasePasses is how often a compaction tries to erase deleted tasks. One pass may not have
	// the space for all blocks, or may find files that the next pass must rewrite.
	maxErasePasses = 4
)

// Compact frees the disk space that this master no longer needs, including the tail of the log, and
// erases deleted tasks from snapshots and spool files. It returns the size of the data directory
// before and after, in bytes. It fails with *NotLeaderError if the master has not applied anything
// yet, with the context's error, with an error from taking the snapshot, or with the reason why
// deleted tasks could not be erased.
func (c *Compactor) Compact(ctx context.Context) (before, after int64, err error) {
	if c.Snapshots() == nil || c.Applier.Index() == 0 {
		return 0, 0, c.Replica.NotLeader()
	}
	catchUpCtx, cancel := context.WithTimeout(ctx, peers.ConfirmTimeout)
	defer cancel()
	// Catch up with the leader, so that the compaction includes the caller's last deletion. Ignore
	// the error, because a master without a leader should still compact.
	_ = c.CatchUp(catchUpCtx)
	_, erase := c.countDeletions(ctx)
	return c.compact(ctx, 0, 0, erase)
}

// compact compacts the data directory. It keeps up to tail bytes at the end of the log, but no
// entry at or before the index through. If erase is set, it fails unless the snapshots and spool
// files are free of all data that had been removed from the state before the call.
func (c *Compactor) compact(ctx context.Context, tail int64, through uint64, erase bool) (before, after int64, err error) {
	s := c.Snapshots()
	for !c.compacting.CompareAndSwap(false, true) { // concurrent compactions would both rely on the same free space
		if !await.Sleep(ctx, cleanupDelay) {
			return 0, 0, ctx.Err()
		}
	}
	defer c.compacting.Store(false)
	before = c.Dir.Usage()
	for range maxErasePasses {
		repackErr := c.repack(ctx)
		collectGarbage(ctx) // lets the snapshot see which files are nearly empty, and move their remaining data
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

// repack rewrites the state's blocks that still contain removed tasks. The old blocks keep their
// disk space until the compaction frees it after its snapshot. So repack uses at most half of the
// available space, and does not push the disk below its watermark. It holds the state's lock for at
// most a third of the time.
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
			return errors.New("not enough disk space to rewrite the other tasks in their blocks")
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

// collectGarbage runs the garbage collector, and waits for it to release the files that are no
// longer referenced.
func collectGarbage(ctx context.Context) {
	runtime.GC()
	await.Sleep(ctx, cleanupDelay)
}
