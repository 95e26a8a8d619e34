package output

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/store/backfill"
)

const (
	// DefaultBytes is the default of Config.Bytes.
	DefaultBytes = 2 << 30

	closeTimeout = 2 * time.Second
	// hangTimeout is how long one write may take before the store rejects output.
	hangTimeout = 30 * time.Second
	// ioTimeout limits a caller's wait for one access to a disk or a peer.
	ioTimeout = 10 * time.Second
	// maxDiskGoroutines is how many goroutines a disk that hangs can hold up.
	maxDiskGoroutines = 64
)

var (
	// ErrBusy means that disks or masters are too slow at the moment. The call is safe to retry.
	ErrBusy = errors.New("the output store is busy")
	// ErrNotStored means that disks are full or failing, so that a retry would not help.
	ErrNotStored = errors.New("the output cannot be stored")

	errNoSpace  = errors.New("the disk has no room for output")
	errDiskHung = errors.New("the disk does not answer")
)

// Config configures a Store. Start from DefaultConfig.
type Config struct {
	Dir   string // created with the first file
	Owner string // the cluster's id
	Bytes int64  // above this size the oldest files are removed

	// Limit returns how much of the disk a store that has used bytes may take now.
	Limit func(used int64) (int64, error)
	// IsCurrent reports whether the table is up to date, and with it Peers.
	IsCurrent func() bool
	// Peers returns the other masters.
	Peers func() []Peer
	// IsRunning reports whether an attempt can still write.
	IsRunning func(task, fence uint64) bool
	// FindRemoved returns which of some tasks, in ascending order, certainly have no record any more.
	FindRemoved func(ctx context.Context, tasks []uint64) (map[uint64]bool, error)
	// Now returns the clock by which attempts start, in Unix nanoseconds.
	Now    func() int64
	Logger *slog.Logger
	// OnCorruption is told of blocks that the disk did not return intact, with the kind of their file.
	OnCorruption func(what string, err error)

	PollInterval  time.Duration // how often the background work is looked at
	BatchAge      time.Duration // how long output that nobody waits for stays in memory
	FetchInterval time.Duration // how often files are compared with those of the peers
	MinGCInterval time.Duration // the least time between two sweeps of a file
	BeforeWrite   func() error  // for tests, which make the disk hang or fail
}

// DefaultConfig returns the settings of a store that has no peers, and whose tasks stay.
func DefaultConfig() Config {
	return Config{
		Bytes: DefaultBytes, Logger: slog.Default(), OnCorruption: func(string, error) {},
		Limit:        func(int64) (int64, error) { return 1 << 60, nil },
		IsCurrent:    func() bool { return true },
		Peers:        func() []Peer { return nil },
		IsRunning:    func(_, _ uint64) bool { return true },
		FindRemoved:  func(context.Context, []uint64) (map[uint64]bool, error) { return nil, nil },
		Now:          func() int64 { return time.Now().UnixNano() },
		PollInterval: 5 * time.Second, BatchAge: 500 * time.Millisecond, FetchInterval: time.Minute, MinGCInterval: 10 * time.Minute,
		BeforeWrite: func() error { return nil },
	}
}

// Store is one master's copy of the stored output. It is safe for concurrent use.
type Store struct {
	cfg        Config
	cancel     context.CancelFunc
	loaded     chan struct{} // closed when the files of earlier runs are known
	done       chan struct{}
	wakeup     chan struct{} // the writer has something to look at
	syncNeeded chan struct{} // a file needs a sync
	diskSlots  chan struct{} // see runDiskOp

	backfill     *backfill.Loop
	codecBuffers sync.Pool // of *scratch

	evictMu      sync.Mutex // held while files are removed for room, and while the horizon is saved
	savedHorizon int64      // as on disk

	// The applier takes this lock and never mu, under which readers go through long indexes.
	removedMu    sync.Mutex
	removedTasks taskRange // tasks whose records were removed since the keeper last looked; zero: none

	mu             sync.Mutex      // never held during I/O
	batches        []*pendingBatch // not in a file yet, oldest first
	backlogBytes   int             // their size
	lossyBytes     int             // the part of it that nobody waits for
	tails          map[uint64]*attemptTail
	files          map[fileID]*outputFile
	tombstones     map[fileID]time.Time // files that were removed, and must not be fetched again
	pushesInFlight map[string]int       // blocks on their way, by peer
	diskBytes      int64
	limitBytes     int64
	lostAt         time.Time // when a file was last removed for a lack of free space
	evicted        []fileID  // those files, until there is room for them again
	// horizon is a time of Config.Now. An attempt that started before it may have lost its output without a trace.
	horizon           int64
	received, dropped uint64
	err               error
	writeStartedAt    time.Time // since when the writer has been in its present write; zero: it is idle
}

// Open starts a store. It neither fails nor waits for the disk: see Stats.Err.
func Open(cfg Config) *Store {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Store{
		syncNeeded: make(chan struct{}, 1),
		cfg:        cfg, cancel: cancel, limitBytes: cfg.Bytes, backfill: backfill.NewLoop(),
		loaded: make(chan struct{}), done: make(chan struct{}), wakeup: make(chan struct{}, 1), diskSlots: make(chan struct{}, maxDiskGoroutines),
		tails: map[uint64]*attemptTail{}, files: map[fileID]*outputFile{}, tombstones: map[fileID]time.Time{}, pushesInFlight: map[string]int{},
	}
	s.codecBuffers.New = func() any { return new(codecBuffer) }
	go s.run(ctx)
	return s
}

func (s *Store) run(ctx context.Context) {
	defer close(s.done)
	s.load()
	s.updateLimit()
	close(s.loaded)
	var wg sync.WaitGroup
	wg.Go(func() { s.runMaintenance(ctx) })
	wg.Go(func() { s.runSyncer(ctx) })
	wg.Go(func() { s.runGC(ctx) })
	wg.Go(func() { s.backfill.Run(ctx, s.cfg.FetchInterval, s.fetchMissing) })
	newWriter(s).run(ctx)
	wg.Wait()
	for range maxDiskGoroutines {
		s.diskSlots <- struct{}{}
	}
	s.saveIndexes(0)
	s.evictToLimit()
}

// Close writes what is left, but does not wait for a disk that hangs.
func (s *Store) Close() {
	s.cancel()
	select {
	case <-s.done:
	case <-time.After(closeTimeout):
		s.cfg.Logger.Warn("output store not closed: the disk does not answer", slog.String("dir", s.cfg.Dir))
	}
}

// runDiskOp runs a function that may hang with the disk. If that takes too long, it returns ErrBusy.
func runDiskOp[T any](ctx context.Context, s *Store, f func() (T, error)) (none T, _ error) {
	ctx, cancel := context.WithTimeoutCause(ctx, ioTimeout, ErrBusy)
	defer cancel()
	select {
	case s.diskSlots <- struct{}{}:
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
	var value T
	done := make(chan error, 1)
	go func() {
		defer func() { <-s.diskSlots }()
		<-s.loaded
		var err error
		value, err = f()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}

// recordWriteResult records the outcome of a write, and logs a change.
func (s *Store) recordWriteResult(err error) {
	s.mu.Lock()
	before := s.err
	s.err = err
	s.mu.Unlock()
	switch {
	case err != nil && before == nil:
		s.cfg.Logger.Warn("output cannot be stored", slog.Any("err", err))
	case err == nil && before != nil:
		s.cfg.Logger.Info("output is stored again")
	}
}

// rejectionError returns why no output is accepted now. With mu held.
func (s *Store) rejectionError() error {
	switch {
	case s.limitBytes < maxBlockBytes:
		return errNoSpace
	case !s.writeStartedAt.IsZero() && time.Since(s.writeStartedAt) > hangTimeout:
		return errDiskHung
	}
	return nil
}

// AdvanceHorizon notes that the output of attempts that started before a time may be missing.
func (s *Store) AdvanceHorizon(at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.horizon = max(s.horizon, at)
}

// Stats describes a store.
type Stats struct {
	Bytes, Limit int64     // of its files
	Received     uint64    // bytes that were to be stored while this master led, since its start
	Dropped      uint64    // the part of them that its disk was too slow or too full for
	LostAt       time.Time // when a nearly full disk last cost output; zero: not since the start
	Err          error     // why nothing is being written
}

// Stats returns the present figures.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := Stats{Bytes: s.diskBytes, Limit: s.limitBytes, Received: s.received, Dropped: s.dropped, LostAt: s.lostAt, Err: s.rejectionError()}
	if st.Err == nil {
		st.Err = s.err
	}
	return st
}
