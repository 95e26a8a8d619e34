package snapshots

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/fsm"
)

// IndexCacheName is the file in a local snapshot's directory that caches the state's indexes, so
// that a restart need not read every task. A snapshot is complete without the cache. The file is
// therefore not synced, and losing it only costs time.
const IndexCacheName = "indexes.bin"

// writeIndexCache adds the index cache to a local snapshot whose state has been written.
func (t StateWriter) writeIndexCache(sink *snapshotSink) {
	if !t.Frozen.HasIndexes() || t.Local.LowDisk() {
		return
	}
	path := filepath.Join(sink.dir(), IndexCacheName)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		err = t.Frozen.WriteIndexes(file, t.View)
		err = errors.Join(err, datadir.FlushGradually(file), file.Close())
	}
	if err != nil {
		t.Local.Log.Warn("failed to write index cache, so the next restart takes longer", slog.Any("err", errors.Join(err, os.Remove(path))))
	}
}

// indexCacheBytes returns the size of a snapshot's index cache, or 0.
func indexCacheBytes(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, IndexCacheName))
	if err != nil {
		return 0
	}
	return info.Size()
}

// readWithIndexCache restores a local snapshot using its index cache, or returns nil if it cannot.
// It opens the snapshot a second time, so that the caller can still read l from the start.
func (l *LocalSnapshot) readWithIndexCache(s *fsm.Spill) *fsm.Machine {
	if l.store.env.dir == nil { // A recovery gets no second attempt, so it reads every task's head while it can still fall back to an older snapshot.
		return nil
	}
	m, err := l.tryIndexCache(s)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.store.env.log.Warn("failed to use index cache, so all tasks are read", slog.Any("err", err))
	}
	return m
}

func (l *LocalSnapshot) tryIndexCache(s *fsm.Spill) (*fsm.Machine, error) {
	cache, err := os.Open(filepath.Join(l.Dir(), IndexCacheName))
	if err != nil {
		return nil, err
	}
	defer cache.Close()
	state, err := os.Open(filepath.Join(l.Dir(), "state.bin"))
	if err != nil {
		return nil, err
	}
	defer state.Close()
	s.Indexes = cache
	defer func() { s.Indexes = nil }()
	return ReadSnapshot(state, s)
}
