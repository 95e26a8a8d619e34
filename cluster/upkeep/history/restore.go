package history

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/await"
	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/backup/mirror"
	"github.com/taskraft/taskraft/cluster/store/events"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

const (
	// inheritedDir is the subdirectory of the events directory for the events from before the
	// restore. Their log indexes belong to the original cluster.
	inheritedDir = "before-restore"
	// restoreDoneFile is an empty file in inheritedDir, which records that the backup store has
	// been read completely.
	restoreDoneFile = "complete"
	// restoreRetryDelay is the delay after an error from the backup store.
	restoreRetryDelay = 5 * time.Second
)

// inheritedHistory is the history of the cluster from whose backup this cluster was restored.
type inheritedHistory struct {
	ring                 atomic.Pointer[events.Ring] // nil unless this cluster was restored from another one
	restoreLoop          *backfill.Loop
	backupFilesSkippedAt atomic.Pointer[time.Time] // when files of the backup store were found to be unusable
}

// isRestorePending reports whether this master still has to read the history from the backup store,
// assuming that the cluster was restored. A master that joined later copies the history from its
// peers instead.
func (h *Stores) isRestorePending() bool {
	return h.Backups.Store != nil && h.Backups.History && !h.joined.Load() && !h.inherited.restoreLoop.Progress().Done
}

// Run waits until a backup is restored, and then restores the history that belongs to that backup.
func (h *Stores) Run(ctx context.Context) {
	select {
	case <-h.untilRestored.Done():
	case <-ctx.Done():
		return
	}
	state := h.State.Archive()
	if state.Origin != "" {
		cfg := h.ringConfig(state.Origin, true)
		cfg.Dir = filepath.Join(cfg.Dir, inheritedDir)
		cfg.Until = state.OriginIndex
		h.inherited.ring.Store(events.Open(cfg))
		defer h.inherited.ring.Load().Close()
	}
	h.inherited.restoreLoop.Run(ctx, time.Hour, func(ctx context.Context) error {
		switch {
		case state.Origin == "" || !h.isRestorePending():
			return nil
		// Catch up before restoring the history, because this master may not yet know of all tasks
		// that have been deleted.
		case !h.CaughtUp():
			return backfill.ErrBehind
		}
		return await.Call(ctx, func() error { return h.restoreHistory(ctx, &state) })
	})
}

func (h *Stores) restoreHistory(ctx context.Context, state *fsm.Archive) error {
	done := filepath.Join(h.Dir.EventsPath(), inheritedDir, restoreDoneFile)
	if _, err := os.Stat(done); err == nil {
		return nil
	}
	if failed := h.inherited.restoreLoop.Progress().Err; failed != nil && !errors.Is(failed, backfill.ErrBehind) {
		await.Sleep(ctx, restoreRetryDelay)
	}
	err := mirror.Restore{
		Repository: h.Backups.Repository, Origin: state.Origin, Archive: h.State.Archive, Left: h.inherited.restoreLoop.SetRemaining, Log: h.Log,
		Sources: []mirror.Source{h.archive.Load(), h.output.Load(), h.inherited.ring.Load()},
	}.Run(ctx)
	switch {
	case errors.Is(err, mirror.ErrSkipped):
		h.inherited.backupFilesSkippedAt.Store(new(time.Now()))
		fallthrough
	case errors.Is(err, mirror.ErrNoHistory): // the next start tries again
		h.Log.Warn("failed to restore history", slog.String("of", state.Origin), slog.Any("err", err))
		return nil
	case err != nil:
		h.Log.Warn("failed to restore history, will retry", slog.String("of", state.Origin), slog.Any("err", err))
		return err
	}
	h.Log.Info("history restored from the backup store", slog.String("of", state.Origin))
	return errors.Join(os.MkdirAll(filepath.Dir(done), 0o700), segment.ReplaceFile(done, nil))
}
