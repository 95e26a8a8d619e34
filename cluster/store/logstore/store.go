package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/logstore/wal"
)

// Store is Raft's log and stable store on disk. It has its own cache, so do not wrap it in
// raft.LogCache.
type Store struct {
	cfg     Config
	db      *raftboltdb.BoltStore
	guard   *failStopGuard
	cache   *entryCache
	latency latencyTracker

	backend          entryBackend
	configIndex      uint64   // the newest configuration entry at startup
	wal              *wal.Log // nil if the entries are in db
	endMarkTimer     *time.Timer
	maxDeleteEntries uint64 // limits of one deletion step
	maxDeleteBytes   int64

	appendMu chanmutex.Mutex // serializes changes at the end of the log

	mu   sync.RWMutex // guards span
	span logSpan

	voteMu sync.Mutex
	// pendingVoteTerm holds the term of a vote. Raft stores the term and the candidate in separate
	// calls, and the second call writes both (see keyVote).
	pendingVoteTerm *uint64

	metadataMu chanmutex.Mutex // serializes updates of keyFloor, keyCommitted and keyTerms

	closeOnce sync.Once
}

var (
	_ raft.LogStore          = (*Store)(nil)
	_ raft.StableStore       = (*Store)(nil)
	_ raft.MonotonicLogStore = (*Store)(nil)
)

// Open opens the store's file, or creates it if there is none and Owner is "". It verifies the
// whole file, and compacts it if it is large and mostly free. Errors wrap a *datadir.Error.
func Open(cfg Config) (*Store, error) {
	cfg.setDefaults()
	if err := removeLeftovers(cfg.Path); err != nil {
		return nil, diskError(cfg.Path, "remove files left by an interrupted start: %w", err)
	}
	if _, err := os.Stat(cfg.Path); errors.Is(err, fs.ErrNotExist) {
		if cfg.Owner != "" {
			return nil, dataLostError(cfg.Path, "the log of %s is missing: data lost", cfg.Owner)
		}
		if err := createBoltFile(cfg.Path); err != nil {
			return nil, diskError(cfg.Path, "create log store: %w", err)
		}
	}
	inspected, err := inspect(cfg.Path)
	if err != nil {
		return nil, err
	}
	if inspected.fileBytes > cfg.minCompactBytes && inspected.usedBytes < inspected.fileBytes/2 {
		if err := compactBoltFile(&cfg, inspected); err != nil {
			return nil, diskError(cfg.Path, "compact log store: %w", err)
		}
	}
	db, err := openBolt(cfg.Path)
	if err != nil {
		return nil, diskError(cfg.Path, "open log store: %w", err)
	}
	s := &Store{
		cfg: cfg, db: db, guard: newGuard(&cfg),
		cache:    newEntryCache(cfg.CacheEntries, cfg.CacheBytes),
		appendMu: chanmutex.New(), metadataMu: chanmutex.New(),
	}
	err = s.openBackend(inspected)
	if err == nil {
		err = s.checkOwner(inspected)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// lockTimeout is how long to wait for another process that has the file open.
const lockTimeout = 3 * time.Second

// openBolt opens a file that has been inspected. NoFreelistSync makes commits cheaper. The initial
// memory map is large, because growing it waits for all readers.
func openBolt(path string) (db *raftboltdb.BoltStore, err error) {
	err = recoverAsError(func() error {
		db, err = raftboltdb.New(raftboltdb.Options{
			Path: path,
			BoltOptions: &bbolt.Options{
				NoFreelistSync:  true,
				FreelistType:    bbolt.FreelistMapType,
				Timeout:         lockTimeout,
				InitialMmapSize: 1 << 30,
			},
			MsgpackUseNewTimeFormat: true,
		})
		return err
	})
	return db, err
}

// IsMonotonic tells Raft that the log cannot have gaps, so Raft deletes the whole log after it
// installs a snapshot.
func (s *Store) IsMonotonic() bool { return true }

// Stats describes a store. Sizes are in bytes.
type Stats struct {
	First, Last uint64 // indexes, 0 when the log is empty
	Bytes       int64  // the entries' size, measured as in BytesSince
	FileBytes   int64
	// FsyncP50 and FsyncP99 are latency percentiles of the last 1,024 durable writes. A write is
	// one fdatasync of a WAL, or a bbolt commit, which takes two. Writes counts all writes since
	// Open.
	FsyncP50, FsyncP99 time.Duration
	Writes             uint64
	Hung               bool // a write is over its deadline
}

// Stats returns the store's current statistics.
func (s *Store) Stats() Stats {
	var st Stats
	s.mu.RLock()
	st.First = s.span.first
	st.Last = s.span.last()
	st.Bytes = s.span.bytesAfter(0)
	s.mu.RUnlock()
	st.FileBytes = s.fileBytes()
	st.FsyncP50, st.FsyncP99, st.Writes = s.latency.percentiles()
	st.Hung = s.guard.hungWrites.Load() > 0
	return st
}

// FsyncP99 returns Stats.FsyncP99, without the system call that Stats makes.
func (s *Store) FsyncP99() time.Duration {
	_, p99, _ := s.latency.percentiles()
	return p99
}

// Close closes the store. Calls that are blocked after a failure return ErrClosed. Close waits for
// a hung write until HangLimit, and then returns an error and leaves the file open.
func (s *Store) Close() error {
	var err error
	s.closeOnce.Do(func() {
		close(s.guard.closed)
		done := make(chan error, 1)
		go func() { done <- errors.Join(s.closeWAL(), s.db.Close()) }()
		select {
		case err = <-done:
		case <-s.guard.failedCh:
			if s.guard.activeCalls.Load() > 0 {
				err = errors.New("a write has not returned")
			} else {
				err = <-done
			}
		}
		if err != nil {
			err = diskError(s.cfg.Path, "close log store: %w", err)
		}
	})
	return err
}

// timedWrite runs one durable write under the guard, and records its latency.
func (s *Store) timedWrite(operation string, f func() error) error {
	return s.guard.write(operation, func() error {
		start := time.Now()
		if err := s.cfg.BeforeWrite(); err != nil {
			return err
		}
		if err := f(); err != nil {
			return err
		}
		s.latency.add(time.Since(start))
		return nil
	})
}

func diskError(path, format string, args ...any) error {
	return &datadir.Error{Kind: datadir.Disk, Path: path, Err: fmt.Errorf(format, args...)}
}

// dataLostError returns a diskError that matches datadir.ErrDamaged, for data that the master once
// had.
func dataLostError(path, format string, args ...any) error {
	return datadir.MarkDamaged(diskError(path, format, args...))
}

func identityError(path, format string, args ...any) error {
	return &datadir.Error{Kind: datadir.Identity, Path: path, Err: fmt.Errorf(format, args...)}
}
