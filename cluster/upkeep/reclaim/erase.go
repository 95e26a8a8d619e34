package reclaim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/store/logstore"
	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
	"github.com/taskraft/taskraft/fsm"
)

// A deleted task leaves copies in the log, in snapshots and in spool files. Each master erases them
// within an hour. One round of erasure covers all earlier deletions, and has two steps. First it
// starts a new log segment, so that all copies in the log are in older segments. Later it compacts
// the data directory, which removes those segments.

const (
	// eraseCheckInterval is the minimum time between two checks for deletions. Random jitter of up
	// to the same duration keeps the masters from compacting at the same time.
	eraseCheckInterval = 30 * time.Second
	// eraseDelay is the time between starting a new log segment and removing the older ones. It
	// lets followers and backups finish reading the older segments.
	eraseDelay = 3 * time.Minute
	// eraseCooldown is the pause after deleted tasks have been erased from disk. It bounds the cost
	// of erasing while deletions keep arriving.
	eraseCooldown = 30 * time.Minute
)

// Erasure is an unfinished operation that erases the data of deleted tasks from disk. BeginErasure
// starts it, and FinishErasure completes it.
type Erasure struct {
	deletions     uint64 // the state's total count of deletions when the erasure began
	logEndAtStart logstore.ScrubPosition
}

// eraseLoop periodically erases the data of deleted tasks from disk, until ctx is done.
func (c *Compactor) eraseLoop(ctx context.Context) {
	failed := func(err error) bool {
		if err != nil && ctx.Err() == nil {
			c.Log.Warn("deleted tasks not yet erased from disk", slog.Any("err", err))
		}
		return err != nil
	}
	for await.Sleep(ctx, eraseCheckInterval+rand.N(eraseCheckInterval)) {
		e, err := c.BeginErasure(ctx)
		if failed(err) || e == nil {
			continue
		}
		for await.Sleep(ctx, eraseDelay) && failed(c.FinishErasure(ctx, e)) {
		}
		await.Sleep(ctx, eraseCooldown)
	}
}

// countDeletions returns the state's count of deletions, and whether files may still contain the
// data of some of them.
func (c *Compactor) countDeletions(ctx context.Context) (count uint64, pending bool) {
	count = c.State.Archive().Erased
	erased, err := await.Value(ctx, c.Store.Erased)
	return count, err != nil || erased != count
}

// BeginErasure starts to erase the data of deleted tasks from disk. It starts a new log segment, so
// that FinishErasure can remove the older ones. It returns nil if there is nothing to erase yet.
func (c *Compactor) BeginErasure(ctx context.Context) (*Erasure, error) {
	count, pending := c.countDeletions(ctx)
	var queueDeletionRunning bool
	c.State.View(func(m *fsm.Machine) {
		// Do not begin while a queue is being deleted. That deletion is counted only once, when it
		// starts, so no later erasure would cover the rest of its tasks.
		queueDeletionRunning = pending && m.IsDeletingQueue()
	})
	if !pending || queueDeletionRunning {
		return nil, nil
	}
	if c.Disk.Now().AboveReserve() < wal.DefaultSegmentBytes {
		return nil, errors.New("not enough disk space for a new log segment")
	}
	cut, err := await.Value(ctx, c.Store.Cut)
	if err != nil {
		return nil, err
	}
	// Backups can move on from the old segments only once the new segment has an entry. Ignore the
	// error, because FinishErasure tries again.
	_ = c.ApplyBeyond(ctx, c.Store.Stats().Last)
	return &Erasure{count, cut}, nil
}

// FinishErasure completes an erasure. It compacts the data directory, and removes the log segments
// from before BeginErasure. It can be called again after an error.
func (c *Compactor) FinishErasure(ctx context.Context, e *Erasure) error {
	// lastIndexBeforeCut returns the last index in the log segments from before the erasure began,
	// or 0 once they have been removed.
	lastIndexBeforeCut := func() (uint64, error) {
		through, gone, err := c.Store.CompactionTarget(e.logEndAtStart)
		if through == 0 && !gone { // an installed snapshot has emptied the log, but its files are still there
			through = c.Applier.Index()
		}
		return through, err
	}
	through, err := await.Value(ctx, lastIndexBeforeCut)
	if err == nil {
		err = c.ApplyBeyond(ctx, through)
	}
	if err != nil {
		return fmt.Errorf("wait for an entry after entry %d: %w", through, err)
	}
	if _, _, err := c.compact(ctx, c.TailBytes, through, true); err != nil {
		return err
	}
	if through, err = await.Value(ctx, lastIndexBeforeCut); err != nil || through > 0 {
		return errors.Join(err, errors.New("a follower or the backup store still needs the log"))
	}
	if err := await.Call(ctx, func() error { return c.Store.SetErased(e.deletions) }); err != nil {
		return err
	}
	c.Log.Info("deleted tasks erased from the log, snapshots and spool files")
	return nil
}
