package snapshots

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/internal/notify"
)

// Store wraps Raft's file snapshot store, and removes the partial snapshots that it leaves behind.
// Raft's sink does not remove what it has written when the disk is full, and a failure to open a
// sink or a crash leaves a directory. Together, these leftovers would keep the disk full forever.
// Store also reports every completed snapshot to its owner, before Raft may delete the log that the
// snapshot replaces.
type Store struct {
	*raft.FileSnapshotStore
	path      string
	onDurable func(index uint64) error
	log       hclog.Logger
	env       localSnapshotDeps

	// newestBytes is the size of the newest snapshot, including the task data in the files that are
	// hard-linked into its directory. It is 0 if there is no snapshot.
	newestBytes atomic.Int64
	// newestBytesWithoutLinks is the size of the files that were written for the newest snapshot
	// itself: the state and the cached indexes, but not the hard-linked files.
	newestBytesWithoutLinks atomic.Int64
	// lacksIndexCache is set if this master has started from the newest snapshot, and had to
	// rebuild the state's indexes because that snapshot has no usable IndexCacheName file. Only
	// local snapshots can have that file, so it is not set for a self-contained one.
	lacksIndexCache atomic.Bool
	newestIndex     atomic.Uint64          // the index of the newest snapshot's last entry
	lastWritten     atomic.Pointer[string] // the id of the snapshot that this process wrote last, or nil

	expandMu chanmutex.Mutex // held while a local snapshot is being expanded into a full one
	// HeldBytes is the size up to which a snapshot that is being prepared for another master is
	// buffered in memory. It is maxBufferedBytes, except in tests.
	HeldBytes int64
	// replaceCorruptSnapshot takes a new snapshot when the newest one has turned out to be corrupt.
	replaceCorruptSnapshot func() error
	// retakenAt is when a corrupt snapshot was last replaced by a new one. It is nil if a snapshot
	// has been sent since then.
	retakenAt atomic.Pointer[time.Time]
	fatal     func(*fault.Error)
	// wakeScrubber is notified when a snapshot cannot be opened, so that the master checks its
	// files for corruption.
	wakeScrubber notify.Wakeup

	mu          sync.Mutex
	activeSinks map[string]bool // the directory names of the sinks that are in use
}

// tmpSuffix is the suffix of the directories of unfinished snapshots in Raft's store.
const tmpSuffix = ".tmp"

// Open opens the directory "snapshots" in parent. The caller must hold the lock of parent.
// onDurable is called with the index of every snapshot that has become durable.
func Open(parent string, onDurable func(index uint64) error, log hclog.Logger) (*Store, error) {
	s := &Store{path: filepath.Join(parent, "snapshots"), onDurable: onDurable, log: log, expandMu: chanmutex.New(), HeldBytes: maxBufferedBytes, activeSinks: map[string]bool{}}
	// Remove partially written snapshots first, to free disk space. Opening Raft's store writes a
	// file.
	s.removeUnfinished()
	if err := removeSpecialFiles(s.path); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	var err error
	// Make Raft's store retain all snapshots, because Store removes them itself (see List).
	if s.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(parent, math.MaxInt, log); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	if err := datadir.SyncDir(parent); err != nil { // makes the snapshots directory itself durable
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	list, err := s.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(list) > 0 {
		s.newestBytes.Store(list[0].Size)
		s.newestBytesWithoutLinks.Store(list[0].Size)
		s.newestIndex.Store(list[0].Index)
	}
	return s, nil
}

// Owner holds the dependencies that a running master provides to its Store.
type Owner struct {
	Dir    *datadir.Dir
	Log    *slog.Logger
	Retake func() error  // takes a new snapshot to replace a corrupt one
	Scrub  notify.Wakeup // notified when a snapshot cannot be opened
	Fatal  func(*fault.Error)
}

// Attach connects the store to a master that runs until ctx is done.
func (s *Store) Attach(ctx context.Context, o Owner) {
	s.logUnknownFiles(o.Log)
	s.env = localSnapshotDeps{o.Dir, ctx, o.Log}
	s.replaceCorruptSnapshot = o.Retake
	s.fatal = o.Fatal
	s.wakeScrubber = o.Scrub
}

// NewestBytes returns the size of the newest snapshot including its linked files, or 0 if there is
// none.
func (s *Store) NewestBytes() int64 { return s.newestBytes.Load() }

// NewestIndex returns the index of the newest snapshot's last entry, or 0 if there is none.
func (s *Store) NewestIndex() uint64 { return s.newestIndex.Load() }

// Create implements raft.SnapshotStore.
func (s *Store) Create(version raft.SnapshotVersion, index, term uint64, c raft.Configuration, configIndex uint64, tr raft.Transport) (raft.SnapshotSink, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sink, err := s.FileSnapshotStore.Create(version, index, term, c, configIndex, tr)
	if err == nil {
		meta := &raft.SnapshotMeta{Version: version, Index: index, Term: term, Configuration: c, ConfigurationIndex: configIndex}
		if err = writeSeal(filepath.Join(s.path, sink.ID()+tmpSuffix), meta); err != nil {
			err = errors.Join(err, sink.Cancel())
		}
	}
	if err != nil {
		s.removeUnfinished()
		return nil, err
	}
	s.activeSinks[sink.ID()+tmpSuffix] = true
	return &snapshotSink{SnapshotSink: sink, store: s, index: index}, nil
}

// Open implements raft.SnapshotStore. If the snapshot refers to hard-linked files, the reader is a
// *LocalSnapshot. ReadState can restore from such a reader, and the transport converts it into a
// self-contained snapshot before sending it.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		s.wakeScrubber.Notify()
		return nil, nil, err
	}
	r := bufio.NewReader(source)
	if !isLocal(r) {
		// A self-contained snapshot refers to no files that could be corrupt, so forget any earlier
		// corruption.
		s.retakenAt.Store(nil)
		return meta, struct {
			io.Reader
			io.Closer
		}{r, source}, nil
	}
	return meta, &LocalSnapshot{r, source, s, meta}, nil
}

// releaseSink removes any leftovers of the sink with the given id, after it was closed or canceled.
func (s *Store) releaseSink(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.activeSinks, id+tmpSuffix)
	s.removeUnfinished()
}

// removeUnfinished removes the unfinished snapshots that no sink is writing. A failure only wastes
// space, so it is just logged. The caller holds mu.
func (s *Store) removeUnfinished() {
	list, err := os.ReadDir(s.path)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	for _, e := range list {
		if id, ok := strings.CutSuffix(e.Name(), tmpSuffix); ok && snapshotNamePattern.MatchString(id) && !s.activeSinks[e.Name()] {
			err = errors.Join(err, os.RemoveAll(filepath.Join(s.path, e.Name())))
		}
	}
	if err != nil {
		s.log.Warn("failed to remove unfinished snapshots", "err", err)
	}
}

// snapshotSink is a snapshot that is being written.
type snapshotSink struct {
	raft.SnapshotSink
	store *Store
	index uint64
	size  int64 // the number of bytes written
	// linkedBytes is the size of the task data that the snapshot refers to in hard-linked files.
	linkedBytes int64

	replacesAll bool // Close removes all other snapshots, including newer ones, which are corrupt
}

// dir returns the directory that holds the snapshot's files until the sink is closed.
func (s *snapshotSink) dir() string { return filepath.Join(s.store.path, s.ID()+tmpSuffix) }

// Write implements io.Writer.
func (s *snapshotSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.size += int64(n)
	return n, err
}

// Close implements raft.SnapshotSink. Raft syncs a snapshot's files and the snapshots directory,
// but not the snapshot's own directory, so Close does that. Otherwise a power cut could leave an
// empty snapshot, after the log before it has been deleted.
func (s *snapshotSink) Close() error {
	if err := s.flushGradually(); err != nil {
		return errors.Join(err, s.Cancel())
	}
	err := s.SnapshotSink.Close()
	if err == nil {
		err = datadir.SyncDir(filepath.Join(s.store.path, s.ID()))
	}
	if err == nil {
		s.store.newestBytes.Store(s.size + s.linkedBytes)
		s.store.newestBytesWithoutLinks.Store(s.size + indexCacheBytes(filepath.Join(s.store.path, s.ID())))
		s.store.lacksIndexCache.Store(false)
		s.store.newestIndex.Store(s.index)
		s.store.lastWritten.Store(new(s.ID()))
		err = s.store.onDurable(s.index)
	}
	switch {
	case err != nil:
	case s.replacesAll:
		err = s.store.removeUnless(func(_ int, meta *raft.SnapshotMeta) bool { return meta.ID == s.ID() })
	default:
		err = s.store.removeOld()
	}
	if err == nil {
		s.store.removeUnreadable(s.index)
	}
	s.store.releaseSink(s.ID())
	return err
}

// flushGradually writes the dirty pages of state.bin to disk one chunk at a time. Raft is about to
// sync the file, and syncing all pages at once would delay the log's own fsyncs.
func (s *snapshotSink) flushGradually() error {
	f, err := os.Open(filepath.Join(s.dir(), "state.bin"))
	if err != nil {
		// Ignore the error. The file has moved if this is Raft's second Close of the sink, and
		// Raft's sync works without this step.
		return nil
	}
	return errors.Join(datadir.FlushGradually(f), f.Close())
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	defer s.store.releaseSink(s.ID())
	return s.SnapshotSink.Cancel()
}
