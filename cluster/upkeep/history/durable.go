package history

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
)

// The archive and the events are derived from the log, and written in the background. After a
// restart, their missing parts are recovered by replaying the log, but only from the newest
// snapshot on. A snapshot therefore waits until they are durable, or else raises an alarm (S33).
// Stored output does not come from the log, so it needs no such wait.

// flushRetryInterval is how often the stores are flushed again after a snapshot has stopped
// waiting for them.
const flushRetryInterval = 5 * time.Second

var errLogFillsDisk = errors.New("the log would fill the disk")

// Flush makes the archive and the events durable. It returns an error if a store has failed or hangs, or when ctx ends.
func (h *Stores) Flush(ctx context.Context) error {
	var archiveErr, eventsErr error
	if err := h.archive.Load().Flush(ctx); err != nil {
		archiveErr = fmt.Errorf("write the archive: %w", err)
	}
	if err := h.ring.Load().Flush(ctx); err != nil {
		eventsErr = fmt.Errorf("write the events: %w", err)
	}
	return errors.Join(archiveErr, eventsErr)
}

// AwaitDurable delays a snapshot until the stores have been flushed, and returns an error only if
// ctx is done. It stops waiting if a store has failed, or is so slow that the log would fill the
// disk. Status.Unsaved is then set until the stores have caught up.
func (h *Stores) AwaitDurable(ctx context.Context) error {
	waitCtx, abort := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	from := h.Applier.Index()
	watcher.Go(func() { h.watchLogGrowth(waitCtx, from, abort) })
	err := h.Flush(waitCtx)
	abort(nil)
	watcher.Wait()
	if err == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	h.Log.Warn("snapshot taken before the history was written: a crash would now lose history, unless another master has it", slog.Any("err", err))
	h.unsavedSnapshots.Add(1)
	return nil
}

// watchLogGrowth calls abort once the log after the index from is larger than the remaining free
// space.
func (h *Stores) watchLogGrowth(ctx context.Context, from uint64, abort context.CancelCauseFunc) {
	for await.Sleep(ctx, pressure.SpaceCheckInterval) {
		if space := h.Disk.Space(); space.Total > 0 && h.LogBytesSince(from) > space.AboveReserve() {
			abort(errLogFillsDisk)
		}
	}
}

// RetryUnsaved periodically flushes the stores while Status.Unsaved is set, and clears it once a
// flush succeeds. It runs until ctx is done.
func (h *Stores) RetryUnsaved(ctx context.Context) {
	for await.Sleep(ctx, flushRetryInterval) {
		if unsaved := h.unsavedSnapshots.Load(); unsaved > 0 && h.Flush(ctx) == nil {
			h.unsavedSnapshots.Add(-unsaved)
		}
	}
}
