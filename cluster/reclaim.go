package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/taskraft/taskraft/internal/aligned"
)

// Tasks that are gone still take disk space: in the log, in two snapshots, and in files that only the garbage
// collector lets go of. A busy master frees all of that as it works. One that falls idle, or rejects submits because
// its disk is low, writes no log and allocates no memory, so it has to compact.

const (
	reclaimEvery = 5 * time.Second
	// reclaimPause is the least time between two automatic compactions.
	reclaimPause = 20 * time.Second
	// A master compacts when its table has shrunk by reclaimBytes and by 1/reclaimShare. While its disk is low, an
	// eighth of reclaimBytes is enough.
	reclaimBytes = 64 << 20
	reclaimShare = 4
	// leastTailBytes caps the entries that a compaction keeps for followers even if no tail is wanted. With large
	// entries, minTrailing of them would be most of the directory.
	leastTailBytes = 4 << 20
	// cleanupsWithin is how long the cleanups of a collection are given to close their files.
	cleanupsWithin = 200 * time.Millisecond
)

// shrinkage follows the size of the table.
type shrinkage struct {
	peak, last int64 // since the last compaction
}

// due notes the size now, and reports whether to compact. Unless the disk is low, it waits until the table has
// stopped shrinking: a queue that is being drained needs the CPU more.
func (s *shrinkage) due(size int64, low bool) bool {
	settled := size >= s.last-reclaimBytes/64
	s.peak, s.last = max(s.peak, size), size
	if low {
		return s.peak-size >= reclaimBytes/8
	}
	return settled && s.peak-size >= max(reclaimBytes, s.peak/reclaimShare)
}

// reclaimSpace compacts after the table has shrunk, until ctx ends.
func (n *Node) reclaimSpace(ctx context.Context) {
	s := n.raftNode.Load().snapshots
	table := shrinkage{peak: s.kept.newest.Load()}
	for pause(ctx, aligned.Next(reclaimEvery)) {
		_ = waitFor(ctx, func() error { n.removeAsides(); return nil })
		n.table.Mu.RLock()
		size := n.table.M.PackedBytes()
		n.table.Mu.RUnlock()
		low := n.disk.low.Load()
		if !table.due(size, low) {
			continue
		}
		tail := s.tail
		if low {
			tail = 0
		}
		if _, _, err := n.compact(ctx, s, tail); err == nil {
			table.peak = size
		} else if ctx.Err() == nil {
			n.log.Warn("data directory not compacted", slog.Any("err", err))
		}
		pause(ctx, reclaimPause)
	}
}

// Compact frees the disk space that this master no longer needs, the tail of the log included. It returns the
// size of the data directory before and after, in bytes. Errors: *NotLeaderError before the master has applied
// anything, ctx's, and those of taking a snapshot.
func (n *Node) Compact(ctx context.Context) (before, after int64, err error) {
	r := n.raftNode.Load()
	if r == nil || n.applier.index.Load() == 0 {
		return 0, 0, n.replica.notLeader()
	}
	return n.compact(ctx, r.snapshots, 0)
}

// compact keeps a tail of the log of so many bytes.
func (n *Node) compact(ctx context.Context, s *snapshotter, tail int64) (before, after int64, err error) {
	before = n.dir.Usage()
	collect(ctx) // so that the snapshot knows which files are nearly empty, and moves the rest out of them
	n.applier.sealing.Store(true)
	if err = s.takeKeeping(ctx, min(s.trailing(tail), max(n.store.TailEntries(max(tail, leastTailBytes)), 1))); err == nil {
		err = s.kept.removeReplaced()
	}
	if err != nil {
		return 0, 0, fmt.Errorf("compact the data directory: %w", err)
	}
	n.store.Shed(true)
	collect(ctx)
	after = n.dir.Usage()
	n.log.Info("data directory compacted", slog.Int64("before", before), slog.Int64("after", after))
	return before, after, nil
}

// collect frees the files that nothing refers to any more.
func collect(ctx context.Context) {
	runtime.GC()
	pause(ctx, cleanupsWithin)
}
