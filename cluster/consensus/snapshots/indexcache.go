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

// writeIndexCache saves the state's in-memory indexes in the snapshot's directory, so that a
// restart need not rebuild them from all tasks. Call it after the state itself has been written.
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

// indexCacheBytes returns the size of the file IndexCacheName in a snapshot's directory, or 0 if
// there is no such file.
func indexCacheBytes(dir string) int64 {
	info, err := os.Stat(filepath.Join(dir, IndexCacheName))
	if err != nil {
		return 0
	}
	return info.Size()
}

// readWithIndexCache restores the state from the snapshot, and loads the state's indexes from the
// file IndexCacheName instead of rebuilding them. It returns nil if it cannot. It opens the
// snapshot a second time, so that the caller can still read l from the start.
func (l *LocalSnapshot) readWithIndexCache(s *fsm.Spill) *fsm.Machine {
	// The state is being loaded for an offline recovery, which gets no second attempt. Do not use
	// the cache, so that the header of every task is read now, while it is still possible to fall
	// back to an older snapshot.
	if l.store.env.dir == nil {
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
