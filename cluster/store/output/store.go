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
	// ioTimeout limits a caller's wait for one disk access or one call to a peer.
	ioTimeout = 10 * time.Second
	// maxDiskGoroutines limits how many goroutines a hung disk can block.
	maxDiskGoroutines = 64
)

var (
	// ErrBusy means that disks or masters are too slow at the moment. The call is safe to retry.
	ErrBusy = errors.New("the output store is busy")
	// ErrNotStored means that disks are full or failing, so that a retry would not help.
	ErrNotStored = errors.New("the output cannot be stored")

	errNoSpace  = errors.New("the disk has no space for output")
	errDiskHung = errors.New("the disk is unresponsive")
)

// Config configures a Store. Start from DefaultConfig.
type Config struct {
	Dir   string // created with the first file
	Owner string // the cluster ID
	Bytes int64  // above this size the oldest files are removed

	// Limit returns the current size limit for a store that occupies used bytes.
	Limit func(used int64) (int64, error)
	// IsCurrent reports whether the replicated state, and therefore the result of Peers, is up to
	// date.
	IsCurrent func() bool
	// Peers returns the other masters.
	Peers func() []Peer
	// IsRunning reports whether an attempt can still write output.
	IsRunning func(task, fence uint64) bool
	// FindRemoved returns those of the tasks that certainly no longer have a record. The IDs must
	// be in ascending order.
	FindRemoved func(ctx context.Context, tasks []uint64) (map[uint64]bool, error)
	// Now returns the current time, in Unix nanoseconds, on the clock that stamps the start of
	// attempts.
	Now    func() int64
	Logger *slog.Logger
	// OnCorruption is called when the disk fails to return blocks intact. Its first argument names
	// the kind of file.
	OnCorruption func(what string, err error)

	PollInterval  time.Duration // how often background work is checked
	BatchAge      time.Duration // how long non-durable output is buffered in memory
	FetchInterval time.Duration // how often files are compared with those of the peers
	MinGCInterval time.Duration // minimum time between garbage collections of a file
	BeforeWrite   func() error  // lets tests simulate a hung or failing disk
}

// DefaultConfig returns the settings of a store that has no peers, and whose tasks are never
// removed.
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
	loaded     chan struct{} // closed once the existing files are loaded at startup
	done       chan struct{}
	wakeup     chan struct{} // signals the writer to check its batches
	syncNeeded chan struct{} // signals that a file has grown
	diskSlots  chan struct{} // a semaphore for runDiskOp

	backfill     *backfill.Loop
	codecBuffers sync.Pool // of *codecBuffer

	evictMu          sync.Mutex // held while files are evicted, and during saveHorizon
	savedLossHorizon int64      // the value of lossHorizon that was last persisted

	// removedMu guards removedTasks. The goroutine that applies the log takes this lock instead of
	// mu, which readers hold while they scan long indexes.
	removedMu    sync.Mutex
	removedTasks taskRange // tasks removed since the last garbage collection round; zero if none

	mu              sync.Mutex      // never held during I/O
	batches         []*pendingBatch // not yet written, oldest first
	backlogBytes    int             // the total size of the unwritten batches
	nonDurableBytes int             // the non-durable part of backlogBytes
	tails           map[uint64]*attemptTail
	files           map[fileID]*outputFile
	tombstones      map[fileID]time.Time // removed files that must not be fetched again
	pushesInFlight  map[string]int       // blocks being pushed, by peer
	diskBytes       int64
	limitBytes      int64
	lostAt          time.Time // when a file was last evicted for lack of free space
	evicted         []fileID  // the files evicted for lack of free space, until there is space again
	// lossHorizon is the time before which output may have been lost without a trace. For an
	// attempt that started before it, readers cannot rely on gaps in the offsets to reveal missing
	// output. It is on the clock of Config.Now.
	lossHorizon       int64
	received, dropped uint64
	err               error
	writeStartedAt    time.Time // when the writer's current write started; zero while it is idle
}

// Open starts a store. It never fails and does not wait for the disk. Disk errors are reported in
// Stats.Err.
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

// Close stops the store, and waits up to closeTimeout for the remaining output to be written.
func (s *Store) Close() {
	s.cancel()
	select {
	case <-s.done:
	case <-time.After(closeTimeout):
		s.cfg.Logger.Warn("failed to close output store: the disk is unresponsive", slog.String("dir", s.cfg.Dir))
	}
}

// runDiskOp runs f, which may block on the disk, in another goroutine. It returns ErrBusy if f
// takes longer than ioTimeout.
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

// recordWriteResult records the result of a write, and logs when writes start or stop failing.
func (s *Store) recordWriteResult(err error) {
	s.mu.Lock()
	before := s.err
	s.err = err
	s.mu.Unlock()
	switch {
	case err != nil && before == nil:
		s.cfg.Logger.Warn("failed to store output", slog.Any("err", err))
	case err == nil && before != nil:
		s.cfg.Logger.Info("output writes have resumed")
	}
}

// rejectionError returns the reason that output is currently rejected, or nil. The caller must hold
// mu.
func (s *Store) rejectionError() error {
	switch {
	case s.limitBytes < maxBlockBytes:
		return errNoSpace
	case !s.writeStartedAt.IsZero() && time.Since(s.writeStartedAt) > hangTimeout:
		return errDiskHung
	}
	return nil
}

// AdvanceHorizon records that the output of attempts that started before a time may be missing.
func (s *Store) AdvanceHorizon(at int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lossHorizon = max(s.lossHorizon, at)
}

// Stats describes a store.
type Stats struct {
	Bytes, Limit int64     // the files' total size, and its limit
	Received     uint64    // bytes submitted for storage since startup, while this master was the leader
	Dropped      uint64    // the received bytes that were dropped because the disk was too slow or full
	LostAt       time.Time // when output was last evicted from a nearly full disk; zero if not since startup
	Err          error     // the current write failure, if any
}

// Stats returns the store's current statistics.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := Stats{Bytes: s.diskBytes, Limit: s.limitBytes, Received: s.received, Dropped: s.dropped, LostAt: s.lostAt, Err: s.rejectionError()}
	if st.Err == nil {
		st.Err = s.err
	}
	return st
}
