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

// Tasks that are gone still take disk space: in the log, in two snapshots, and in files that only the garbage
// collector lets go of. A busy master frees all of that as it works. One that falls idle, or rejects submits because
// its disk is low, writes no log and allocates no memory, so it has to compact. On a low disk it also
// compacts to get back the room that changes of tasks have taken, before that runs out.

const (
	reclaimCheckInterval = 5 * time.Second
	// reclaimCooldown is the least time between two compactions for a table that shrinks, and after one that failed.
	reclaimCooldown = 20 * time.Second
	// A master compacts when its table has shrunk by minShrinkBytes and by 1/minShrinkDivisor. While its disk is low, an
	// eighth of minShrinkBytes is enough.
	minShrinkBytes   = 64 << 20
	minShrinkDivisor = 4
)

// sizeTracker follows the size of the table.
type sizeTracker struct {
	peak, last int64 // since the last compaction
}

// shouldCompact notes the size now, and reports whether to compact. Unless the disk is low, it waits until the table has
// stopped shrinking: a queue that is being drained needs the CPU more.
func (s *sizeTracker) shouldCompact(size int64, diskLow bool) bool {
	settled := size >= s.last-minShrinkBytes/64
	s.peak, s.last = max(s.peak, size), size
	if diskLow {
		return s.peak-size >= minShrinkBytes/8
	}
	return settled && s.peak-size >= max(minShrinkBytes, s.peak/minShrinkDivisor)
}

// Run compacts whenever that is due, until ctx ends.
func (c *Compactor) Run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { c.eraseLoop(ctx) })
	wg.Go(func() { c.compactOnLowDiskLoop(ctx) })
	c.compactOnShrinkLoop(ctx)
	wg.Wait()
}

// compactOnShrinkLoop compacts after the table has shrunk.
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

// compactOnLowDiskLoop compacts while the disk is low, whenever spool files and log have grown by a quarter of the room
// that is left.
func (c *Compactor) compactOnLowDiskLoop(ctx context.Context) {
	s := c.Snapshots()
	var offered int64 // at the last compaction
	for await.Sleep(ctx, aligned.Next(pressure.SpaceCheckInterval)) {
		space := c.Disk.Space()
		grown := c.Spills.Offered() - offered + c.Store.BytesSince(s.Snapshots.NewestIndex())
		if !c.Disk.Low() || c.Applier.IsRestoring() || grown < max(space.AboveReserve()/4, minShrinkBytes/8) {
			continue
		}
		// A whole snapshot may not fit. The tail is for followers, which may have no room to receive one.
		list, _ := await.Value(ctx, s.Snapshots.List)
		if (len(list) == 0 || uint64(list[0].Size) < space.Free) && c.tryCompact(ctx, space.AboveReserve()/8) {
			offered = c.Spills.Offered()
		} else {
			await.Sleep(ctx, reclaimCooldown)
		}
	}
}

// tryCompact compacts, and reports whether it could. On a low disk it keeps at most lowTail bytes of the log.
func (c *Compactor) tryCompact(ctx context.Context, lowTail int64) bool {
	tail := c.TailBytes
	if c.Disk.Low() {
		tail = min(tail, lowTail)
	}
	_, _, err := c.compact(ctx, tail, 0, false)
	if err != nil && ctx.Err() == nil {
		c.Log.Warn("data directory not compacted", slog.Any("err", err))
	}
	return err == nil
}
