package output

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// syncDelay is how long written output stays only in the page cache, where a power failure would
// lose it.
const syncDelay = time.Second

// scheduleSync asks runSyncer to sync a file that has grown.
func (s *Store) scheduleSync(f *outputFile) {
	f.unsynced.Store(true)
	select {
	case s.syncNeeded <- struct{}{}:
	default:
	}
}

// runSyncer syncs the files that have grown, at most once per syncDelay.
func (s *Store) runSyncer(ctx context.Context) {
	for {
		select {
		case <-s.syncNeeded:
		case <-ctx.Done():
			return
		}
		if sleep.For(ctx, syncDelay) != nil {
			return // Close syncs all files
		}
		for _, f := range s.filesWhere(func(f *outputFile) bool { return f.unsynced.Load() }) {
			if err := s.sync(f); err != nil {
				s.recordWriteResult(err)
			}
		}
	}
}
