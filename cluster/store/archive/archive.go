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

// seriesByPriority lists the series in the order in which they are written and fetched. Eviction
// uses the reverse order.
var seriesByPriority = [fsm.SeriesCount]fsm.Series{fsm.SeriesFailed, fsm.SeriesSucceeded, fsm.SeriesValues}

// Config configures an Archive.
type Config struct {
	Dir   string // created with the first file
	Owner string // the cluster ID
	// Bytes is the size limit. Above it the oldest files are evicted, starting with large values
	// and then succeeded tasks.
	Bytes int64

	// Space returns the disk's total size, and the current size limit for an archive that occupies
	// used bytes. If Space is nil, only Bytes applies.
	Space func(used int64) (total, limit int64, err error)
	// IsCurrent reports whether the replicated state has caught up. Until then its settings may be
	// obsolete, so no files are removed as expired. If IsCurrent is nil, the state counts as
	// current.
	IsCurrent func() bool
	// IsRestoring reports whether Import may still add records to a restored cluster. While it
	// returns true, no record is declared lost.
	IsRestoring func() bool
	Peers       func() []Peer // returns the other masters
	// OnCorruption is called when the disk fails to return records intact. Its first argument names
	// the kind of file.
	OnCorruption func(what string, err error)
	Logger       *slog.Logger

	PollInterval time.Duration // how often background work is checked
	BatchAge     time.Duration // a partial batch is written at this age
	FileAge      time.Duration // a file is closed at this age
	// RewriteInterval is the minimum time between two rewrites of a file that remove deleted tasks.
	RewriteInterval time.Duration
	VerifyInterval  time.Duration // how often each file is read in full
	// HangTimeout is how long the writer may make no progress before it counts as failed.
	HangTimeout time.Duration
	BeforeWrite func() error // lets tests simulate a hung or failing disk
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
	wakeup        chan struct{}   // signals the writer that a batch is ready
	flushRequests chan chan error // asks the writer to sync
	// searchSlots and lookupSlots limit concurrent searches, and pool their buffers. Lookups by ID
	// have separate slots so that they do not wait behind long searches.
	searchSlots, lookupSlots chan *blockReader
	// peerSlots serves requests from other masters. It is separate because a master's search holds
	// a slot while it waits for a peer.
	peerSlots chan *blockReader
	backfill  *backfill.Loop
	// addFileMu is held while a file is fetched or imported, so that no record is added twice.
	addFileMu chanmutex.Mutex

	mu           sync.Mutex // never held during I/O
	loaded       bool
	state        fsm.Archive
	stateTime    int64     // the state machine's time
	stateTimeAt  time.Time // when stateTime was set
	series       [fsm.SeriesCount]seriesState
	erased       erasedSet
	backlogBytes int   // size of the unwritten batches
	diskBytes    int64 // size of the files
	limitBytes   int64
	diskLimited  bool // limitBytes is reduced by a lack of free space
	dropped      uint64
	ledger       ledger
	// offers caches which records each peer had when surveyPeers last asked. Export uses it to read
	// the records that this master does not have.
	offers []peerOffer
	err    error
	// lastProgressAt is when the writer last made progress. It is zero while the writer is idle.
	lastProgressAt time.Time
	lastRawWriteAt time.Time // when the writer last skipped compression to keep up

	// valueBacklogBytes is the size of the large values in unwritten batches. Their bytes are in
	// the state machine's files.
	valueBacklogBytes int64
	// spareUnread is an emptied recordBatch.unread slice, whose capacity the next batch reuses.
	spareUnread []unreadTask
}

// seriesState holds the files and unwritten batches of one fsm.Series.
type seriesState struct {
	files   []*archiveFile // sorted by last record number
	batches []*recordBatch // not yet written, oldest first
	// foundAtStartup lists the records that were on disk at startup. Replaying the log delivers
	// some of them again.
	foundAtStartup spans
	unopened       []*archiveFile // files that failed to load because of a read error
	evictedSummary fileSummary    // covers the files evicted for space since startup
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

// Open starts an archive, and waits up to loadTimeout for its files to load. It never fails: disk
// errors are reported in Stats.Err.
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

// Close stops the archive, and waits up to closeTimeout for the remaining records to be written.
// The next start recovers unwritten records from the log, unless a snapshot was taken without a
// successful Flush.
func (a *Archive) Close() {
	a.cancel()
	if !waitWithTimeout(a.done, closeTimeout) {
		a.cfg.Logger.Warn("archive not fully written before shutdown; the next start recovers the rest from the log", slog.String("dir", a.cfg.Dir))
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

// Record queues the tasks and large values that a log entry has archived. The state and now
// arguments are the state machine's archive state and time after the entry. Record does not wait
// for the disk.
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

// ResetState tells the archive that the replicated state was replaced, as by a snapshot. Records
// that the new state has skipped over become missing, so the backfill restarts.
func (a *Archive) ResetState(state fsm.Archive, now int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if state.Origin != a.state.Origin { // a restored cluster has a different list of deletions
		a.erased = erasedSet{}
	}
	a.setState(state, now)
	a.backfill.Restart()
}

func (a *Archive) setState(state fsm.Archive, now int64) {
	a.state = state
	a.stateTime = now
	a.stateTimeAt = time.Now()
	if state.Erased > a.erased.total {
		a.erased.update(&state)
	}
}

// batchFor returns the open batch that a record number continues, or else starts a new batch. The
// caller must hold mu.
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

// insertFile adds a file to its series, or moves it to its sorted position after it has grown. The
// caller must hold mu.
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

// coveredSpans returns the record numbers that the readable files and the batches cover.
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
	Retain time.Duration // 0 if the archive is disabled
	// Tasks counts the records. Expired and deleted tasks are included until their files are
	// rewritten.
	Tasks  [fsm.SeriesCount]uint64
	Oldest [fsm.SeriesCount]time.Time // when the oldest task finished; zero if there is none
	// ShortUntil shows where eviction has cut the history short. For each series, it is the latest
	// finish time among the tasks that were evicted for space and would not have expired yet. It is
	// zero if there are no such tasks.
	ShortUntil   [fsm.SeriesCount]time.Time
	Bytes, Limit int64
	Missing      uint64    // records that this master should have but does not
	Dropped      uint64    // records dropped since startup because the backlog was full
	LostAt       time.Time // when unexpired tasks were last lost; zero if never
	Err          error     // the writer's failure, if any
}

var (
	errDiskHung = errors.New("the disk is unresponsive")
	errClosed   = errors.New("the archive is closed")
)

// writerError returns the reason that the writer makes no progress, or nil if it is healthy. The
// caller must hold mu.
func (a *Archive) writerError() error {
	if a.isStalledFor(a.cfg.HangTimeout) {
		return errDiskHung
	}
	return a.err
}

// isStalledFor reports whether the writer is busy and has made no progress for at least d. The
// caller must hold mu.
func (a *Archive) isStalledFor(d time.Duration) bool {
	return !a.lastProgressAt.IsZero() && time.Since(a.lastProgressAt) >= d
}

// Stats returns the archive's current statistics.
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
			st.Tasks[seriesID] = all.count
			st.Oldest[seriesID] = time.Unix(0, int64(max(all.finished.min, expired)))
		}
		if until := a.ledger.EvictedUntil[seriesID]; until > a.expiryCutoff() && a.ledger.Floor[seriesID] > a.erased.allErasedUpTo[seriesID] {
			st.ShortUntil[seriesID] = time.Unix(0, int64(until))
		}
		st.Missing += a.missingSpans(seriesID).Count()
	}
	return st
}
