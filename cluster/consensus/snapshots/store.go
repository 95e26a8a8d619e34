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

// Store is Raft's store of snapshots in files without its leftovers: a
// sink whose disk is full repeats the error instead of removing what it has
// written, a sink that cannot be opened leaves a directory, and so does a crash.
// Together they would keep the disk full for ever. It also tells of every whole
// snapshot before Raft may delete the log that it replaces.
type Store struct {
	*raft.FileSnapshotStore
	path      string
	onDurable func(index uint64) error
	log       hclog.Logger
	env       localEnv

	newestBytes          atomic.Int64           // bytes of the newest snapshot and of what it names, 0 if there is none
	newestExclusiveBytes atomic.Int64           // of those bytes, the ones that it does not share with other snapshots, and its index cache
	lacksIndexCache      atomic.Bool            // this master has started from the newest snapshot, which is local and has no usable index cache
	newestIndex          atomic.Uint64          // of its last entry
	lastWritten          atomic.Pointer[string] // its id; nil: this process has written none

	expandMu  chanmutex.Mutex           // held while a local snapshot is made whole
	HeldBytes int64                     // maxBufferedBytes, but in tests
	retake    func() error              // takes a snapshot in place of a damaged one
	retakenAt atomic.Pointer[time.Time] // when damage had a snapshot taken anew; nil: one was sent since
	fatal     func(*fault.Error)
	scrub     notify.Wakeup // notified when a snapshot cannot be opened

	mu          sync.Mutex
	activeSinks map[string]bool // directories of sinks in use
}

// tmpSuffix ends the names of what is no snapshot yet, in Raft's store.
const tmpSuffix = ".tmp"

// Open opens the snapshots folder in parent, whose lock the caller holds.
// kept is called with the index of every snapshot that is durably in place.
func Open(parent string, onDurable func(index uint64) error, log hclog.Logger) (*Store, error) {
	s := &Store{path: filepath.Join(parent, "snapshots"), onDurable: onDurable, log: log, expandMu: chanmutex.New(), HeldBytes: maxBufferedBytes, activeSinks: map[string]bool{}}
	s.removeUnfinished() // first: opening writes, which takes space
	if err := removeSpecialFiles(s.path); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	var err error
	// The library is told to keep all snapshots: see List.
	if s.FileSnapshotStore, err = raft.NewFileSnapshotStoreWithLogger(parent, math.MaxInt, log); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	if err := datadir.SyncDir(parent); err != nil { // the folder itself
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	list, err := s.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	if len(list) > 0 {
		s.newestBytes.Store(list[0].Size)
		s.newestExclusiveBytes.Store(list[0].Size)
		s.newestIndex.Store(list[0].Index)
	}
	return s, nil
}

// Owner is the running master that a Store belongs to.
type Owner struct {
	Dir    *datadir.Dir
	Log    *slog.Logger
	Retake func() error  // takes a snapshot in place of a damaged one
	Scrub  notify.Wakeup // notified when a snapshot cannot be opened
	Fatal  func(*fault.Error)
}

// Attach prepares the store for a master that runs until ctx ends.
func (s *Store) Attach(ctx context.Context, o Owner) {
	s.logUnknownFiles(o.Log)
	s.env, s.retake, s.fatal, s.scrub = localEnv{o.Dir, ctx, o.Log}, o.Retake, o.Fatal, o.Scrub
}

// NewestBytes returns the size of the newest snapshot with the files that it names, or 0 if there is none.
func (s *Store) NewestBytes() int64 { return s.newestBytes.Load() }

// NewestIndex returns the last entry of the newest snapshot, or 0 if there is none.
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

// Open implements raft.SnapshotStore. A local snapshot is read by ReadState; the transport sends it
// whole.
func (s *Store) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.FileSnapshotStore.Open(id)
	if err != nil {
		s.scrub.Notify()
		return nil, nil, err
	}
	r := bufio.NewReader(source)
	if !isLocal(r) {
		s.retakenAt.Store(nil) // this one names nothing that could be damaged
		return meta, struct {
			io.Reader
			io.Closer
		}{r, source}, nil
	}
	return meta, &LocalSnapshot{r, source, s, meta}, nil
}

// releaseSink removes what the sink of that id has left.
func (s *Store) releaseSink(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.activeSinks, id+tmpSuffix)
	s.removeUnfinished()
}

// removeUnfinished removes the unfinished snapshots that no sink is writing; with mu held. One that
// cannot be removed takes space and does no other harm.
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
		s.log.Warn("unfinished snapshots not removed", "err", err)
	}
}

// snapshotSink is one snapshot that is being written.
type snapshotSink struct {
	raft.SnapshotSink
	store       *Store
	index       uint64
	size        int64 // written
	linkedBytes int64 // the size of the files that a local snapshot names

	replacesAll bool // also newer snapshots, which are damaged
}

// dir is where the snapshot's files are until it is closed.
func (s *snapshotSink) dir() string { return filepath.Join(s.store.path, s.ID()+tmpSuffix) }

// Write implements io.Writer.
func (s *snapshotSink) Write(p []byte) (int, error) {
	n, err := s.SnapshotSink.Write(p)
	s.size += int64(n)
	return n, err
}

// Close implements raft.SnapshotSink. Raft syncs the files of a snapshot and the
// folder of snapshots, but not the names of the files in their own directory: without
// these there is an empty snapshot after a power cut, and no log before it any more.
func (s *snapshotSink) Close() error {
	if err := s.trickle(); err != nil {
		return errors.Join(err, s.Cancel())
	}
	err := s.SnapshotSink.Close()
	if err == nil {
		err = datadir.SyncDir(filepath.Join(s.store.path, s.ID()))
	}
	if err == nil {
		s.store.newestBytes.Store(s.size + s.linkedBytes)
		s.store.newestExclusiveBytes.Store(s.size + indexCacheBytes(filepath.Join(s.store.path, s.ID())))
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

// trickle writes out the file that Raft is about to sync.
func (s *snapshotSink) trickle() error {
	f, err := os.Open(filepath.Join(s.dir(), "state.bin"))
	if err != nil {
		return nil // Raft closes a sink twice; and its sync does without this
	}
	return errors.Join(datadir.FlushGradually(f), f.Close())
}

// Cancel implements raft.SnapshotSink.
func (s *snapshotSink) Cancel() error {
	defer s.store.releaseSink(s.ID())
	return s.SnapshotSink.Cancel()
}
