package reclaim

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/clock/aligned"
)

// Removed tasks still occupy disk space: in the log, in two snapshots, and in files that are only
// released by the garbage collector. A busy master frees all of that in the course of its work. A
// master that is idle, or that rejects submits because its disk is low, writes no log and allocates
// no memory, so it must compact explicitly. On a low disk it also compacts to recover the space
// that updates of tasks have used, before the disk fills up.

const (
	reclaimCheckInterval = 5 * time.Second
	// reclaimCooldown is the minimum time between two compactions of a shrinking state, and the
	// delay after a failed compaction.
	reclaimCooldown = 20 * time.Second
	// A master compacts when its state has shrunk both by minShrinkBytes and by 1/minShrinkDivisor
	// of its peak size. While its disk is low, an eighth of minShrinkBytes is enough.
	minShrinkBytes   = 64 << 20
	minShrinkDivisor = 4
)

// sizeTracker tracks the size of the state, to detect when it has shrunk.
type sizeTracker struct {
	peak, last int64 // in bytes; peak is the maximum since the last compaction
}

// shouldCompact records the current size, and reports whether to compact. Unless the disk is low,
// it waits until the state has stopped shrinking, so as not to take CPU time from a queue that is
// being drained.
func (s *sizeTracker) shouldCompact(size int64, diskLow bool) bool {
	settled := size >= s.last-minShrinkBytes/64
	s.peak, s.last = max(s.peak, size), size
	if diskLow {
		return s.peak-size >= minShrinkBytes/8
	}
	return settled && s.peak-size >= max(minShrinkBytes, s.peak/minShrinkDivisor)
}

// Run compacts the data directory whenever necessary, until ctx is done.
func (c *Compactor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.eraseLoop(ctx) })
	wg.Go(func() { c.compactOnLowDiskLoop(ctx) })
	c.compactOnShrinkLoop(ctx)
	wg.Wait()
}

// compactOnShrinkLoop compacts the data directory whenever the state has shrunk enough. It also
// periodically deletes damaged data that was set aside and is no longer needed.
func (c *Compactor) compactOnShrinkLoop(ctx context.Context) {
	tracker := sizeTracker{peak: c.Snapshots().Snapshots.NewestBytes()}
	for await.Sleep(ctx, aligned.Next(reclaimCheckInterval)) {
		_ = await.Call(ctx, func() error { c.RemoveAsides(); return nil })
		var size int64
		c.State.View(func(m *fsm.Machine) { size = m.PackedBytes() })
		if !tracker.shouldCompact(size, c.Disk.Low()) {
			continue
		}
		if c.tryCompact(ctx, 0) {
			tracker.peak = size
		}
		await.Sleep(ctx, reclaimCooldown)
	}
}

// compactOnLowDiskLoop compacts while the disk is low, whenever the spool files and the log have
// grown by a quarter of the remaining free space.
func (c *Compactor) compactOnLowDiskLoop(ctx context.Context) {
	s := c.Snapshots()
	var offered int64 // total bytes sent to the spool files as of the last compaction
	for await.Sleep(ctx, aligned.Next(pressure.SpaceCheckInterval)) {
		space := c.Disk.Space()
		grown := c.Spills.Offered() - offered + c.Store.BytesSince(s.Snapshots.NewestIndex())
		if !c.Disk.Low() || c.Applier.IsRestoring() || grown < max(space.AboveReserve()/4, minShrinkBytes/8) {
			continue
		}
		// Compact only if a snapshot of the last one's size fits on the disk. Keep some tail of the
		// log for followers, because they may not have the space to receive a snapshot.
		list, _ := await.Value(ctx, s.Snapshots.List)
		if (len(list) == 0 || uint64(list[0].Size) < space.Free) && c.tryCompact(ctx, space.AboveReserve()/8) {
			offered = c.Spills.Offered()
		} else {
			await.Sleep(ctx, reclaimCooldown)
		}
	}
}

// tryCompact compacts the data directory, and reports whether it succeeded. On a low disk it keeps
// at most lowTail bytes of the log.
func (c *Compactor) tryCompact(ctx context.Context, lowTail int64) bool {
	tail := c.TailBytes
	if c.Disk.Low() {
		tail = min(tail, lowTail)
	}
	_, _, err := c.compact(ctx, tail, 0, false)
	if err != nil && ctx.Err() == nil {
		c.Log.Warn("failed to compact the data directory", slog.Any("err", err))
	}
	return err == nil
}
