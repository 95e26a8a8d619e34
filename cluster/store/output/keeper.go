package output

import (
	"context"
	"log/slog"
	"maps"
	"time"

	"github.com/taskraft/taskraft/internal/clock/aligned"
	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// idleAfter is how long a file has not grown when its index is saved.
const idleAfter = 30 * time.Second

// tick waits for the next round of background work, and reports false when ctx has ended.
func (s *Store) tick(ctx context.Context) bool {
	return sleep.For(ctx, aligned.Next(s.cfg.PollInterval)) == nil
}

// keep does the background work that takes little time.
func (s *Store) keep(ctx context.Context) {
	for s.tick(ctx) {
		s.storeTails(s.cfg.IsRunning)
		s.measure()
		s.makeRoom()
		s.saveIndexes(idleAfter)
		s.mu.Lock()
		maps.DeleteFunc(s.buried, func(_ fileID, at time.Time) bool { return time.Since(at) > 2*verifyEvery })
		s.mu.Unlock()
	}
}

// measure adapts the limit to the free space.
func (s *Store) measure() {
	limit, err := s.cfg.Limit(s.Stats().Bytes)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limit = max(min(s.cfg.Bytes, limit), 0); limit >= min(s.cfg.Bytes, s.bytes+4*fileBytes) {
		for _, id := range s.evicted {
			delete(s.buried, id)
		}
		s.evicted = nil
	}
}

// noteEvicted reports a file that goes because of the disk, and not because of the configured size.
func (s *Store) noteEvicted(f *file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limit < s.cfg.Bytes {
		s.lostAt, s.evicted = time.Now(), append(s.evicted, f.id)
		s.cfg.Logger.Warn("oldest stored output removed: the disk is nearly full", slog.Int64("bytes", f.size))
	}
}

// makeRoom removes the oldest files until the store is within its limit, and saves the horizon.
func (s *Store) makeRoom() {
	if !s.room.TryLock() {
		return
	}
	defer s.room.Unlock()
	s.saveHorizon()
	over := func() bool { st := s.Stats(); return st.Bytes > st.Limit }
	if !over() {
		return
	}
	for _, f := range s.filesWhere(func(*file) bool { return true }) {
		f.io.Lock()
		s.AdvanceHorizon(f.newest)
		s.saveHorizon()
		err := s.bury(f)
		s.noteEvicted(f)
		f.io.Unlock()
		if err != nil {
			s.note(err)
		}
		if !over() {
			return
		}
	}
}
