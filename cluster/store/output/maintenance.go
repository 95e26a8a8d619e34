package output

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// indexSaveDelay is how long a file must stop growing before its index is saved.
const indexSaveDelay = 30 * time.Second

// waitForTick waits for the next round of background work. It returns false if ctx is done.
func (s *Store) waitForTick(ctx context.Context) bool {
	return sleep.For(ctx, aligned.Next(s.cfg.PollInterval)) == nil
}

// runMaintenance periodically runs the cheap background tasks.
func (s *Store) runMaintenance(ctx context.Context) {
	for s.waitForTick(ctx) {
		s.flushTailsOfFinishedAttempts(s.cfg.IsRunning)
		s.updateLimit()
		s.evictToLimit()
		s.saveIndexes(indexSaveDelay)
		s.mu.Lock()
		maps.DeleteFunc(s.tombstones, func(_ fileID, at time.Time) bool { return time.Since(at) > 2*verifyInterval })
		s.mu.Unlock()
	}
}

// updateLimit recomputes the size limit from the free space. Once there is enough space, it allows
// evicted files to be fetched again.
func (s *Store) updateLimit() {
	limit, err := s.cfg.Limit(s.Stats().Bytes)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limitBytes = max(min(s.cfg.Bytes, limit), 0)
	if limit >= min(s.cfg.Bytes, s.diskBytes+4*maxFileBytes) {
		for _, id := range s.evicted {
			delete(s.tombstones, id)
		}
		s.evicted = nil
	}
}

// recordEviction logs and records a file's eviction if its cause is a full disk rather than the
// configured size.
func (s *Store) recordEviction(f *outputFile) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limitBytes < s.cfg.Bytes {
		s.lostAt, s.evicted = time.Now(), append(s.evicted, f.id)
		s.cfg.Logger.Warn("oldest stored output removed: the disk is nearly full", slog.Int64("bytes", f.size))
	}
}

// evictToLimit removes the oldest files until the store is within its limit, and saves the horizon.
// It returns immediately if another call is running.
func (s *Store) evictToLimit() {
	if !s.evictMu.TryLock() {
		return
	}
	defer s.evictMu.Unlock()
	s.saveHorizon()
	isOverLimit := func() bool { st := s.Stats(); return st.Bytes > st.Limit }
	if !isOverLimit() {
		return
	}
	for _, f := range s.filesWhere(func(*outputFile) bool { return true }) {
		f.ioMu.Lock()
		s.AdvanceHorizon(f.newestBlockTime)
		s.saveHorizon()
		err := s.removeWithTombstone(f)
		s.recordEviction(f)
		f.ioMu.Unlock()
		if err != nil {
			s.recordWriteResult(err)
		}
		if !isOverLimit() {
			return
		}
	}
}
