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

	loadWithin  = 10 * time.Second
	closeWithin = 2 * time.Second
	// flushPollInterval is how often Flush checks whether the writer has failed.
	flushPollInterval = time.Second
)

// Span is a range of record numbers.
type Span = segment.Span

type spans = segment.Spans

// byWorth has the series in the order in which they are written and fetched. They give up room in the opposite order.
var byWorth = [fsm.SeriesCount]fsm.Series{fsm.SeriesFailed, fsm.SeriesSucceeded, fsm.SeriesValues}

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
	cfg      Config
	readOnly bool
	cancel   context.CancelFunc
	done     chan struct{}
	bell     chan struct{}   // there is a batch to write
	flushes  chan chan error // asks the writer to sync
	// Slots for searches. Lookups by id have their own, so that they do not wait for long searches.
	searches, lookups chan *reader
	serving           chan *reader // slots for other masters, whose own searches hold a slot while they wait
	backfill          *backfill.Loop
	adding            chanmutex.Mutex // held while a file is fetched or imported, so that no record arrives twice

	mu       sync.Mutex // never held during I/O
	loaded   bool
	state    fsm.Archive
	now      int64     // the table's time
	nowAt    time.Time // when it was that
	series   [fsm.SeriesCount]series
	erased   erased
	backlog  int   // bytes in batches
	bytes    int64 // in files
	limit    int64
	squeezed bool // the limit comes from a lack of free space
	dropped  uint64
	ledger   ledger
	offers   []offer // from the last survey, those that Export can read
	err      error
	busyAt   time.Time // when the writer last made progress; zero: it is idle
	rawAt    time.Time // when the writer last had no time to compress

	valueBacklog int64        // bytes of the values in batches, which are in the table's files
	spareUnread  []unreadTask // empty, for its memory
}

// series is the state of one fsm.Series.
type series struct {
	files    []*file  // by their last numbers
	batches  []*batch // not in a file yet, oldest first
	found    spans    // what the files had at the start: the log brings some of it again
	unopened []*file  // that a read error has kept from being loaded
	evicted  summary  // of the files that were removed for room since the start
}

func newArchive(cfg Config) *Archive {
	a := &Archive{
		cfg: cfg, limit: cfg.Bytes, done: make(chan struct{}), bell: make(chan struct{}, 1), flushes: make(chan chan error),
		searches: make(chan *reader, readers), lookups: make(chan *reader, readers), serving: make(chan *reader, readers),
		backfill: backfill.NewLoop(), adding: chanmutex.New(),
	}
	for range readers {
		a.searches <- new(reader)
		a.lookups <- new(reader)
		a.serving <- new(reader)
	}
	return a
}

// Open starts an archive. It does not fail, and waits only so long for a disk: see Stats.Err.
func Open(cfg Config) *Archive {
	a := newArchive(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	a.cancel = cancel
	tried := make(chan struct{})
	go func() {
		defer close(a.done)
		w := writer{Archive: a}
		if !w.start(ctx, sync.OnceFunc(func() { close(tried) })) {
			return
		}
		var wg sync.WaitGroup
		wg.Go(func() { a.keep(ctx) })
		wg.Go(func() { a.backfill.Run(ctx, cfg.PollInterval, (&fetcher{Archive: a}).fetchMissing) })
		w.run(ctx)
		wg.Wait()
	}()
	await(tried, loadWithin)
	return a
}

func await(done <-chan struct{}, within time.Duration) bool {
	late := time.NewTimer(within)
	defer late.Stop()
	select {
	case <-done:
		return true
	case <-late.C:
		return false
	}
}

// Close writes what is left, but waits only a moment. The log has the rest, unless a snapshot was taken without a
// successful Flush.
func (a *Archive) Close() {
	a.cancel()
	if !await(a.done, closeWithin) {
		a.cfg.Logger.Warn("archive not completely written before the stop: the next start continues from the log", slog.String("dir", a.cfg.Dir))
	}
}

// Flush makes all records so far durable. It waits for as long as the writer makes progress, and returns an error if the
// writer has failed or hangs, or when ctx ends.
func (a *Archive) Flush(ctx context.Context) error {
	poll := time.NewTicker(flushPollInterval)
	defer poll.Stop()
	result := make(chan error, 1)
	requests := a.flushes
	for {
		select {
		case requests <- result:
			requests = nil
		case err := <-result:
			return err
		case <-poll.C:
			a.mu.Lock()
			err := a.failure()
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
func (a *Archive) Record(done *fsm.Applied, state fsm.Archive, now int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, part := range done.Values {
		a.addValue(part)
	}
	numbers := a.state.Counts
	numbers[fsm.SeriesValues] = state.Counts[fsm.SeriesValues]
	for i := 0; i < len(done.Events) && numbers != state.Counts; i++ {
		if e := &done.Events[i]; e.Archived {
			series := fsm.SeriesOf(e.Task)
			numbers[series]++
			a.addTask(series, e, numbers[series])
		}
	}
	a.moveTo(state, now)
}

// ResetState says that the table was replaced. The records that were passed over are missing.
func (a *Archive) ResetState(state fsm.Archive, now int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if state.Origin != a.state.Origin { // a restore brings its own deletions
		a.erased = erased{}
	}
	a.moveTo(state, now)
	a.backfill.Restart()
}

func (a *Archive) moveTo(state fsm.Archive, now int64) {
	a.state, a.now, a.nowAt = state, now, time.Now()
	if state.Erased > a.erased.total {
		a.erased.update(&state)
	}
}

func (a *Archive) batchFor(s *series, number uint64) *batch {
	if n := len(s.batches); n > 0 && !s.batches[n-1].closed {
		if s.batches[n-1].To+1 == number {
			return s.batches[n-1]
		}
		a.closeBatch(s.batches[n-1])
	}
	b := newBatch(Span{From: number, To: number})
	b.began, b.erased = time.Now(), a.erased.total
	s.batches = append(s.batches, b)
	return b
}

func (a *Archive) closeBatch(b *batch) {
	b.closed = true
	a.wakeWriter()
}

func (a *Archive) wakeWriter() {
	select {
	case a.bell <- struct{}{}:
	default:
	}
}

func (a *Archive) current() bool { return a.cfg.IsCurrent == nil || a.cfg.IsCurrent() }

// insert adds a file, or puts it in its place again after it has grown. With mu held.
func (a *Archive) insert(f *file) {
	s := &a.series[f.series]
	if i := slices.Index(s.files, f); i >= 0 {
		s.files = slices.Delete(s.files, i, i+1)
	} else {
		a.bytes += f.size
	}
	i, _ := slices.BinarySearchFunc(s.files, f, func(x, y *file) int { return cmp.Compare(x.covers.Last(), y.covers.Last()) })
	s.files = slices.Insert(s.files, i, f)
}

// have returns the numbers that readable files and batches cover.
func (s *series) have() spans {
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
	errHangs  = errors.New("the disk does not answer")
	errClosed = errors.New("the archive is closed")
)

// failure returns why the writer makes no progress, or nil if it works. With mu held.
func (a *Archive) failure() error {
	if a.stalledFor(a.cfg.HangTimeout) {
		return errHangs
	}
	return a.err
}

// stalledFor reports whether the writer is busy, and has made no progress for this long. With mu held.
func (a *Archive) stalledFor(d time.Duration) bool {
	return !a.busyAt.IsZero() && time.Since(a.busyAt) >= d
}

// Stats returns the present figures.
func (a *Archive) Stats() Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	st := Stats{Retain: time.Duration(a.state.Retain), Bytes: a.bytes, Limit: a.limit, Dropped: a.dropped, LostAt: a.ledger.LostAt, Err: a.failure()}
	for which := range fsm.SeriesCount {
		s := &a.series[which]
		var all bounds
		for _, f := range s.files {
			all.join(&f.bounds)
		}
		for _, b := range s.batches {
			all.join(&b.bounds)
		}
		if expired := a.expired(); all.finished.max > expired {
			st.Tasks[which], st.Oldest[which] = all.count, time.Unix(0, int64(max(all.finished.min, expired)))
		}
		if until := a.ledger.EvictedUntil[which]; until > a.expired() && a.ledger.Floor[which] > a.erased.all[which] {
			st.ShortUntil[which] = time.Unix(0, int64(until))
		}
		st.Missing += a.missing(which).Count()
	}
	return st
}
