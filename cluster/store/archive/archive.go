package archive

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/cluster/chanmutex"
	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
)

const (
	// DefaultBytes is the default of Config.Bytes.
	DefaultBytes = 8 << 30

	loadTimeout  = 10 * time.Second
	closeTimeout = 2 * time.Second
	// flushPollInterval is how often Flush checks whether the writer has failed.
	flushPollInterval = time.Second
)

// Span is a range of record numbers.
type Span = segment.Span

type spans = segment.Spans

// seriesByPriority has the series in the order in which they are written and fetched. They give up room in the opposite order.
var seriesByPriority = [fsm.SeriesCount]fsm.Series{fsm.SeriesFailed, fsm.SeriesSucceeded, fsm.SeriesValues}

// Config configures an Archive.
type Config struct {
	Dir   string // created with the first file
	Owner string // the cluster's id
	Bytes int64  // above this size the oldest files are removed: large values first, then successes

	// Space measures the disk: its size, and how much of it an archive that has used bytes may take now.
	// nil: only Bytes applies.
	Space func(used int64) (total, limit int64, err error)
	// IsCurrent reports whether the table is up to date. Until then its settings may be obsolete, so nothing
	// expires. nil: it always is.
	IsCurrent func() bool
	// IsRestoring reports whether Import may yet bring records to a restored cluster. Until then none is given up for lost.
	IsRestoring func() bool
	Peers       func() []Peer // the other masters
	// OnCorruption is told of records that the disk did not return intact, with the kind of their file.
	OnCorruption func(what string, err error)
	Logger       *slog.Logger

	PollInterval    time.Duration // how often the background work is looked at
	BatchAge        time.Duration // a batch is written after this time, even if it is not full
	FileAge         time.Duration // a file is closed after this time
	RewriteInterval time.Duration // the least time between two rewrites of a file for deleted tasks
	VerifyInterval  time.Duration // how often each file is read through
	HangTimeout     time.Duration // a writer that makes no progress for this long counts as failed
	BeforeWrite     func() error  // for tests, which make the disk hang or fail
}

// DefaultConfig returns the settings of a master.
func DefaultConfig() Config {
	return Config{
		Bytes: DefaultBytes, Logger: slog.Default(), Peers: func() []Peer { return nil }, IsRestoring: func() bool { return false },
		PollInterval: 5 * time.Second, BatchAge: time.Minute, FileAge: time.Hour, RewriteInterval: 10 * time.Minute, VerifyInterval: 24 * time.Hour,
		HangTimeout: 30 * time.Second, OnCorruption: func(string, error) {},
	}
}

// Archive is one master's copy of the archive. It is safe for concurrent use.
type Archive struct {
	cfg           Config
	readOnly      bool
	cancel        context.CancelFunc
	done          chan struct{}
	wakeup        chan struct{}   // there is a batch to write
	flushRequests chan chan error // asks the writer to sync
	// Slots for searches. Lookups by id have their own, so that they do not wait for long searches.
	searchSlots, lookupSlots chan *blockReader
	peerSlots                chan *blockReader // slots for other masters, whose own searches hold a slot while they wait
	backfill                 *backfill.Loop
	addFileMu                chanmutex.Mutex // held while a file is fetched or imported, so that no record arrives twice

	mu             sync.Mutex // never held during I/O
	loaded         bool
	state          fsm.Archive
	stateTime      int64     // the table's time
	stateTimeAt    time.Time // when it was that
	series         [fsm.SeriesCount]seriesState
	erased         erasedSet
	backlogBytes   int   // bytes in batches
	diskBytes      int64 // in files
	limitBytes     int64
	diskLimited    bool // the limit comes from a lack of free space
	dropped        uint64
	ledger         ledger
	offers         []peerOffer // from the last survey, those that Export can read
	err            error
	lastProgressAt time.Time // when the writer last made progress; zero: it is idle
	lastRawWriteAt time.Time // when the writer last had no time to compress

	valueBacklogBytes int64        // bytes of the values in batches, which are in the table's files
	spareUnread       []unreadTask // empty, for its memory
}

// seriesState is the state of one fsm.Series.
type seriesState struct {
	files          []*archiveFile // by their last numbers
	batches        []*recordBatch // not in a file yet, oldest first
	foundAtStartup spans          // what the files had at the start: the log brings some of it again
	unopened       []*archiveFile // that a read error has kept from being loaded
	evicted        fileSummary    // of the files that were removed for room since the start
}

func newArchive(cfg Config) *Archive {
	a := &Archive{
		cfg: cfg, limitBytes: cfg.Bytes, done: make(chan struct{}), wakeup: make(chan struct{}, 1), flushRequests: make(chan chan error),
		searchSlots: make(chan *blockReader, readersPerPool), lookupSlots: make(chan *blockReader, readersPerPool), peerSlots: make(chan *blockReader, readersPerPool),
		backfill: backfill.NewLoop(), addFileMu: chanmutex.New(),
	}
	for range readersPerPool {
		a.searchSlots <- new(blockReader)
		a.lookupSlots <- new(blockReader)
		a.peerSlots <- new(blockReader)
	}
	return a
}

// Open starts an archive. It does not fail, and waits only so long for a disk: see Stats.Err.
func Open(cfg Config) *Archive {
	a := newArchive(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	loadAttempted := make(chan struct{})
	go func() {
		defer close(a.done)
		w := writer{Archive: a}
		if !w.loadWithRetry(ctx, sync.OnceFunc(func() { close(loadAttempted) })) {
			return
		}
		var wg sync.WaitGroup
		wg.Go(func() { a.runMaintenance(ctx) })
		wg.Go(func() { a.backfill.Run(ctx, cfg.PollInterval, (&fetcher{Archive: a}).fetchMissing) })
		w.run(ctx)
		wg.Wait()
	}()
	waitWithTimeout(loadAttempted, loadTimeout)
	return a
}

func waitWithTimeout(done <-chan struct{}, timeout time.Duration) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// Close writes what is left, but waits only a moment. The log has the rest, unless a snapshot was taken without a
// successful Flush.
func (a *Archive) Close() {
	a.cancel()
	if !waitWithTimeout(a.done, closeTimeout) {
		a.cfg.Logger.Warn("archive not completely written before the stop: the next start continues from the log", slog.String("dir", a.cfg.Dir))
	}
}

// Flush makes all records so far durable. It waits for as long as the writer makes progress, and returns an error if the
// writer has failed or hangs, or when ctx ends.
func (a *Archive) Flush(ctx context.Context) error {
	poll := time.NewTicker(flushPollInterval)
	defer poll.Stop()
	result := make(chan error, 1)
	requests := a.flushRequests
	for {
		select {
		case requests <- result:
			requests = nil
		case err := <-result:
			return err
		case <-poll.C:
			a.mu.Lock()
			err := a.writerError()
			a.mu.Unlock()
			if err != nil {
				return err
			}
		case <-a.done:
			return errClosed
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Record takes in what an entry has archived, with the state and time of the table after it. It does not wait.
func (a *Archive) Record(applied *fsm.Applied, state fsm.Archive, now int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, part := range applied.Values {
		a.addValue(part)
	}
	numbers := a.state.Counts
	numbers[fsm.SeriesValues] = state.Counts[fsm.SeriesValues]
	for i := 0; i < len(applied.Events) && numbers != state.Counts; i++ {
		if e := &applied.Events[i]; e.Archived {
			series := fsm.SeriesOf(e.Task)
			numbers[series]++
			a.addTask(series, e, numbers[series])
		}
	}
	a.setState(state, now)
}

// ResetState says that the table was replaced. The records that were passed over are missing.
func (a *Archive) ResetState(state fsm.Archive, now int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if state.Origin != a.state.Origin { // a restore brings its own deletions
		a.erased = erasedSet{}
	}
	a.setState(state, now)
	a.backfill.Restart()
}

func (a *Archive) setState(state fsm.Archive, now int64) {
	a.state, a.stateTime, a.stateTimeAt = state, now, time.Now()
	if state.Erased > a.erased.total {
		a.erased.update(&state)
	}
}

func (a *Archive) batchFor(s *seriesState, number uint64) *recordBatch {
	if n := len(s.batches); n > 0 && !s.batches[n-1].closed {
		if s.batches[n-1].To+1 == number {
			return s.batches[n-1]
		}
		a.closeBatch(s.batches[n-1])
	}
	b := newBatch(Span{From: number, To: number})
	b.startTime, b.erasureCount = time.Now(), a.erased.total
	s.batches = append(s.batches, b)
	return b
}

func (a *Archive) closeBatch(b *recordBatch) {
	b.closed = true
	a.wakeWriter()
}

func (a *Archive) wakeWriter() {
	select {
	case a.wakeup <- struct{}{}:
	default:
	}
}

func (a *Archive) isStateCurrent() bool { return a.cfg.IsCurrent == nil || a.cfg.IsCurrent() }

// insertFile adds a file, or puts it in its place again after it has grown. With mu held.
func (a *Archive) insertFile(f *archiveFile) {
	s := &a.series[f.series]
	if i := slices.Index(s.files, f); i >= 0 {
		s.files = slices.Delete(s.files, i, i+1)
	} else {
		a.diskBytes += f.size
	}
	i, _ := slices.BinarySearchFunc(s.files, f, func(x, y *archiveFile) int { return cmp.Compare(x.covers.Last(), y.covers.Last()) })
	s.files = slices.Insert(s.files, i, f)
}

// coveredSpans returns the numbers that readable files and batches cover.
func (s *seriesState) coveredSpans() spans {
	var all []Span
	for _, f := range s.files {
		if !f.unreadable {
			all = append(all, f.covers...)
		}
	}
	for _, b := range s.batches {
		all = append(all, b.Span)
	}
	return spans(nil).Plus(all...)
}

// Stats describes an archive.
type Stats struct {
	Retain       time.Duration              // 0: the archive is off
	Tasks        [fsm.SeriesCount]uint64    // including those that have expired or were deleted, until their files are rewritten
	Oldest       [fsm.SeriesCount]time.Time // when the oldest task finished; zero: there is none
	ShortUntil   [fsm.SeriesCount]time.Time // up to when tasks that have not expired were removed for room; zero: none were
	Bytes, Limit int64
	Missing      uint64    // records that this master should have, and does not
	Dropped      uint64    // records that the writer had no room for, since the start
	LostAt       time.Time // when tasks were last lost before their time; zero: never
	Err          error     // why nothing is being written
}

var (
	errDiskHung = errors.New("the disk does not answer")
	errClosed   = errors.New("the archive is closed")
)

// writerError returns why the writer makes no progress, or nil if it works. With mu held.
func (a *Archive) writerError() error {
	if a.isStalledFor(a.cfg.HangTimeout) {
		return errDiskHung
	}
	return a.err
}

// isStalledFor reports whether the writer is busy, and has made no progress for this long. With mu held.
func (a *Archive) isStalledFor(d time.Duration) bool {
	return !a.lastProgressAt.IsZero() && time.Since(a.lastProgressAt) >= d
}

// Stats returns the present figures.
func (a *Archive) Stats() Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	st := Stats{Retain: time.Duration(a.state.Retain), Bytes: a.diskBytes, Limit: a.limitBytes, Dropped: a.dropped, LostAt: a.ledger.LostAt, Err: a.writerError()}
	for seriesID := range fsm.SeriesCount {
		s := &a.series[seriesID]
		var all recordBounds
		for _, f := range s.files {
			all.merge(&f.recordBounds)
		}
		for _, b := range s.batches {
			all.merge(&b.recordBounds)
		}
		if expired := a.expiryCutoff(); all.finished.max > expired {
			st.Tasks[seriesID], st.Oldest[seriesID] = all.count, time.Unix(0, int64(max(all.finished.min, expired)))
		}
		if until := a.ledger.EvictedUntil[seriesID]; until > a.expiryCutoff() && a.ledger.Floor[seriesID] > a.erased.allUpTo[seriesID] {
			st.ShortUntil[seriesID] = time.Unix(0, int64(until))
		}
		st.Missing += a.missingSpans(seriesID).Count()
	}
	return st
}
