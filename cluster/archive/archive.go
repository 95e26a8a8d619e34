package archive

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

const (
	// DefaultBytes is the default of Config.Bytes.
	DefaultBytes = 8 << 30

	loadWithin  = 10 * time.Second
	flushWithin = time.Second
	closeWithin = 2 * time.Second
	// hangsAfter is how long the disk may take for one step before that is reported.
	hangsAfter = 30 * time.Second
)

// Config configures an Archive.
type Config struct {
	Dir   string // created with the first file
	Owner string // the cluster's id
	Bytes int64  // above this size the oldest files are removed, successes first

	// Space measures the disk: its size, and how much more the archive may take. A negative amount makes
	// the archive shrink. nil: only Bytes applies.
	Space func() (total, spare int64, err error)
	// Current reports whether the table is up to date. Until then its settings may be obsolete, so nothing
	// expires. nil: it always is.
	Current func() bool
	Peers   func() []Peer // the other masters; nil: there are none
	Logger  *slog.Logger

	Every        time.Duration // how often the background work is looked at
	BatchAge     time.Duration // a batch is written after this time, even if it is not full
	FileAge      time.Duration // a file is closed after this time
	RewriteEvery time.Duration // the least time between two rewrites of a file for deleted tasks
	VerifyEvery  time.Duration // how often each file is read through
	StallsAfter  time.Duration // a writer whose step takes this long gets no room for a burst
	BeforeWrite  func() error  // for tests, which make the disk hang or fail
}

// DefaultConfig returns the settings of a master.
func DefaultConfig() Config {
	return Config{
		Bytes: DefaultBytes, Logger: slog.Default(),
		Every: 5 * time.Second, BatchAge: time.Minute, FileAge: time.Hour, RewriteEvery: 10 * time.Minute, VerifyEvery: 24 * time.Hour,
		StallsAfter: 2 * time.Second,
	}
}

// Archive is one master's copy of the archive. It is safe for concurrent use.
type Archive struct {
	cfg      Config
	readOnly bool
	cancel   context.CancelFunc
	done     chan struct{}
	bell     chan struct{}      // there is a batch to write
	flushes  chan chan struct{} // asks the writer to sync
	// Slots for searches. Lookups by id have their own, so that they do not wait for long searches.
	searches, lookups chan *reader

	mu      sync.Mutex // never held during I/O
	loaded  bool
	state   fsm.Archive
	now     int64     // the table's time
	nowAt   time.Time // when it was that
	series  [fsm.SeriesCount]series
	erased  erased
	packer  packer
	spare   []*batch // written, for their memory
	backlog int      // bytes in batches
	bytes   int64    // in files
	limit   int64
	crowded int64 // one more than the limit for which a file was last removed; 0: none was
	dropped uint64
	settled bool // all peers have been asked for what came before this master's first record
	err     error
	busyAt  time.Time // since when the writer has been in its present step; zero: it is idle
	rawAt   time.Time // when the writer last had no time to compress
}

// series is the state of one fsm.Series.
type series struct {
	files   []*file  // by their last numbers
	batches []*batch // not in a file yet, oldest first
	found   spans    // what the files had at the start: the log brings some of it again
	floor   uint64   // records below it are not missed
	jumped  uint64   // records up to it came before a snapshot from which this master started
}

func newArchive(cfg Config) *Archive {
	a := &Archive{
		cfg: cfg, limit: cfg.Bytes, done: make(chan struct{}), bell: make(chan struct{}, 1), flushes: make(chan chan struct{}),
		searches: make(chan *reader, readers), lookups: make(chan *reader, readers),
	}
	for range readers {
		a.searches <- new(reader)
		a.lookups <- new(reader)
	}
	for i := range a.series {
		a.series[i].floor = 1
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

// Close writes what is left, but does not wait for a disk that hangs.
func (a *Archive) Close() {
	a.cancel()
	if !await(a.done, closeWithin) {
		a.cfg.Logger.Warn("archive not closed: the disk does not answer", slog.String("dir", a.cfg.Dir))
	}
}

// Flush makes all records durable, unless that takes more than a second.
func (a *Archive) Flush() {
	late := time.NewTimer(flushWithin)
	defer late.Stop()
	did := make(chan struct{})
	select {
	case a.flushes <- did:
		select {
		case <-did:
		case <-late.C:
		}
	case <-a.done:
	case <-late.C:
	}
}

// Record takes in the events of an entry, with the state and time of the table after it. It does not wait.
func (a *Archive) Record(events []fsm.Event, state fsm.Archive, now int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	numbers := a.state.Counts
	for i := 0; i < len(events) && numbers != state.Counts; i++ {
		if e := &events[i]; e.Archived {
			series := fsm.SeriesOf(e.Task)
			numbers[series]++
			a.add(series, numbers[series], Record{e.Task, e.WithoutPayload})
		}
	}
	a.moveTo(state, now)
}

// Jump says that the table was replaced. The records that were passed over are missing.
func (a *Archive) Jump(state fsm.Archive, now int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.series {
		a.series[i].jumped = state.Counts[i]
	}
	a.settled = false
	a.moveTo(state, now)
}

func (a *Archive) moveTo(state fsm.Archive, now int64) {
	a.state, a.now, a.nowAt = state, now, time.Now()
	if state.Erased > a.erased.total {
		a.erased.update(&state)
	}
}

func (a *Archive) add(which fsm.Series, number uint64, r Record) {
	s := &a.series[which]
	switch {
	case s.found.has(number):
		return
	case !a.loaded, !a.hasRoom(which):
		a.dropped++
		return
	case r.WithoutPayload:
		r.Task = r.Task.WithoutPayload()
	}
	b := a.batchFor(s, number)
	before := len(b.raw)
	b.add(&a.packer, number, r)
	if a.backlog += len(b.raw) - before; len(b.raw) >= batchBytes {
		a.closeBatch(b)
	}
}

func (a *Archive) batchFor(s *series, number uint64) *batch {
	if n := len(s.batches); n > 0 && !s.batches[n-1].closed {
		if s.batches[n-1].To+1 == number {
			return s.batches[n-1]
		}
		a.closeBatch(s.batches[n-1])
	}
	b := newBatch(Span{number, number})
	b.began, b.erased = time.Now(), a.erased.total
	if n := len(a.spare); n > 0 {
		b.raw, b.keys.keys, a.spare = a.spare[n-1].raw[:0], a.spare[n-1].keys.keys[:0], a.spare[:n-1]
	}
	s.batches = append(s.batches, b)
	return b
}

func (a *Archive) closeBatch(b *batch) {
	b.closed = true
	select {
	case a.bell <- struct{}{}:
	default:
	}
}

// expired returns the time up to which finished tasks are no longer kept. The table's time stands still
// between entries, so the time since the last one is added. With mu held.
func (a *Archive) expired() uint64 {
	switch {
	case a.readOnly:
		return 0
	case a.state.Retain == 0:
		return math.MaxUint64
	}
	return uint64(max(a.now+int64(time.Since(a.nowAt))-a.state.Retain, 0))
}

func (a *Archive) current() bool { return a.cfg.Current == nil || a.cfg.Current() }

// insert adds a file, or puts it in its place again after it has grown. With mu held.
func (a *Archive) insert(f *file) {
	s := &a.series[f.series]
	if i := slices.Index(s.files, f); i >= 0 {
		s.files = slices.Delete(s.files, i, i+1)
	} else {
		a.bytes += f.size
	}
	i, _ := slices.BinarySearchFunc(s.files, f, func(x, y *file) int { return cmp.Compare(x.covers.last(), y.covers.last()) })
	s.files = slices.Insert(s.files, i, f)
}

// have returns the numbers that files and batches cover.
func (s *series) have() spans {
	var all []Span
	for _, f := range s.files {
		all = append(all, f.covers...)
	}
	for _, b := range s.batches {
		all = append(all, b.Span)
	}
	return spans(nil).plus(all...)
}

// lacks returns the numbers from a first one on that this master does not have. With mu held.
func (a *Archive) lacks(which fsm.Series, first uint64) spans {
	if a.state.Retain == 0 {
		return nil
	}
	return spans{{max(first, a.erased.all[which]+1), a.state.Counts[which]}}.minus(a.series[which].have())
}

// Stats describes an archive.
type Stats struct {
	Retain       time.Duration              // 0: the archive is off
	Tasks        [fsm.SeriesCount]uint64    // including those that have expired or were deleted, until their files are rewritten
	Oldest       [fsm.SeriesCount]time.Time // when the oldest task finished; zero: there is none
	Bytes, Limit int64
	Missing      uint64 // records that this master should have, and does not
	Dropped      uint64 // records that the writer had no room for, since the start
	Err          error  // why nothing is being written
}

var errHangs = errors.New("the disk does not answer")

// Stats returns the present figures.
func (a *Archive) Stats() Stats {
	a.mu.Lock()
	defer a.mu.Unlock()
	st := Stats{Retain: time.Duration(a.state.Retain), Bytes: a.bytes, Limit: a.limit, Dropped: a.dropped, Err: a.err}
	if !a.busyAt.IsZero() && time.Since(a.busyAt) > hangsAfter {
		st.Err = errHangs
	}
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
		st.Missing += a.lacks(which, s.floor).count()
	}
	return st
}
