package output

import (
	"context"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
)

// syncAfter is how long written output stays in the page cache, where a power cut takes it.
const syncAfter = time.Second

// syncSoon has keepSyncing sync a file that has grown.
func (s *Store) syncSoon(f *file) {
	f.unsynced.Store(true)
	select {
	case s.grown <- struct{}{}:
	default:
	}
}

// keepSyncing syncs the files that have grown, at most once in syncAfter.
func (s *Store) keepSyncing(ctx context.Context) {
	for {
		select {
		case <-s.grown:
		case <-ctx.Done():
			return
		}
		if sleep.For(ctx, syncAfter) != nil {
			return // closing syncs all files
		}
		for _, f := range s.filesWhere(func(f *file) bool { return f.unsynced.Load() }) {
			if err := s.sync(f); err != nil {
				s.note(err)
			}
		}
	}
}
