package archive

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	readersPerPool = 4 // the concurrency limit of each of searchSlots, lookupSlots and peerSlots
	// maxResultBytes limits the total size of the payloads and results that one search returns.
	maxResultBytes = 8 << 20
	// searchTimeout is how long a caller waits for a slot and for the disk, in addition to
	// Query.For.
	searchTimeout = 10 * time.Second
)

// ErrBusy means that the disk is unresponsive, or that too many searches are running.
var ErrBusy = errors.New("the archive did not answer in time")

// Query selects records. All of its conditions must hold.
type Query struct {
	Low, High uint64 // range of task IDs, inclusive
	Filter    *fsmpb.TaskFilter
	UniqueKey string
	RequestID string
	// Parents, unless it is empty, selects the child tasks of these tasks, and their dependents that
	// the failure of a dependency has cancelled. It must be sorted.
	Parents []uint64
	// Match is an optional extra condition. It is never called for a deleted task, and must not
	// retain its argument.
	Match func(*fsm.Task) bool

	Limit int           // the maximum number of records to return
	For   time.Duration // time after which the search returns a partial result; 0 for no limit

	searchesValues bool // set for a ValueQuery
	// onlyRecords is set when a peer has requested the search. It restricts the search to the
	// records that the peer is missing.
	onlyRecords *[fsm.SeriesCount]spans
}

// SearchResult is one page of a search's matches.
type SearchResult struct {
	Records []Record // sorted by descending ID
	// Low is the lowest ID that the search has covered: Records has all matches from Low upward. If
	// it is above Query.Low, there may be more matches below it.
	Low      uint64
	TimedOut bool
	// Incomplete is set if some records that might have matched could not be searched, because none
	// of the responding masters had them.
	Incomplete bool
}

// Search returns the matching records with the greatest IDs. It fails only with ErrBusy or the
// context's error.
func (a *Archive) Search(ctx context.Context, q Query) (SearchResult, error) {
	s := a.newSearch(q)
	if len(s.pending) == 0 && !s.hasRelevantGaps() {
		return s.result(), nil
	}
	slots := a.searchSlots
	if q.onlyRecords != nil {
		slots = a.peerSlots
	} else if q.Low == q.High {
		slots = a.lookupSlots
	}
	ctx, cancel := context.WithTimeoutCause(ctx, searchTimeout+q.For, ErrBusy)
	defer cancel()
	select {
	case s.blockReader = <-slots:
	case <-ctx.Done():
		return SearchResult{}, context.Cause(ctx)
	}
	done := make(chan struct{})
	go func() { // exits when ctx is done, unless the disk hangs
		s.run(ctx)
		if q.onlyRecords == nil && s.hasRelevantGaps() {
			s.queryPeers(ctx)
		}
		slots <- s.blockReader
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
	if ctx.Err() != nil {
		return SearchResult{}, context.Cause(ctx)
	}
	return s.result(), nil
}

// searchState is a running search. It reads files and blocks in descending order of the greatest ID
// that they may contribute, so at any moment it has all matches above some ID.
type searchState struct {
	Query
	*blockReader
	archive    *Archive
	results    SearchResult
	low        uint64 // the lowest ID of interest; rises when the page is full
	keys       []uint64
	anyKeys    []uint64 // the result of Query.parentKeys
	expiry     expiryCheck
	pending    searchHeap
	unsearched [fsm.SeriesCount]spans // records that are absent from this master, or could not be read
}

// searchItem is a unit of reading: a batch, a file whose directory has not been read, or one block
// of a file.
type searchItem struct {
	maxID uint64 // upper bound on the IDs of the item's matches

	raw    []byte          // the encoded records of a batch
	unread []unreadTask    // the batch's tasks, which loadBatch encodes into raw
	values []fsm.ValuePart // the batch's large values, which loadBatch encodes into raw
	covers Span

	file        *archiveFile
	unclosed    []blockInfo
	noErasures  bool  // the file has no deleted records
	recordSpans spans // the records of the file or block

	source *sharedHandle
	block  *blockInfo
}

// newBatchItem returns a search item for an unwritten batch, and marks the batch as shared. The
// caller must hold mu.
func newBatchItem(b *recordBatch, top uint64) searchItem {
	b.shared = true
	return searchItem{maxID: top, raw: b.raw, unread: b.unread, values: b.values, covers: b.Span}
}

// loadBatch fills in raw for a batch that only has references to its records. It loads at least the
// records with IDs in [low, high].
func (p *searchItem) loadBatch(low, high uint64) (err error) {
	b := newBatch(p.covers)
	switch {
	case len(p.values) > 0:
		b, err = readValues(p.values)
	case len(p.unread) > 0:
		_, err = new(taskReader).read(b, p.unread, low, high)
	default:
		return nil
	}
	if err == nil {
		p.raw = b.raw
	}
	return err
}

// sharedHandle is a reference-counted open file. Each pending block of the file holds a reference.
type sharedHandle struct {
	fileHandle
	refCount int
}

func (s *sharedHandle) release() {
	s.refCount--
	if s.refCount <= 0 {
		_ = s.Close() // the file was only read
	}
}

// searchHeap is a max-heap of search items, ordered by maxID.
type searchHeap []searchItem

func (p searchHeap) Len() int           { return len(p) }
func (p searchHeap) Less(i, j int) bool { return p[i].maxID > p[j].maxID }
func (p searchHeap) Swap(i, j int)      { p[i], p[j] = p[j], p[i] }
func (p *searchHeap) Push(x any)        { *p = append(*p, x.(searchItem)) }

func (p *searchHeap) Pop() any {
	last := (*p)[len(*p)-1]
	*p = (*p)[:len(*p)-1]
	return last
}

func (a *Archive) newSearch(q Query) *searchState {
	if q.Filter == nil {
		q.Filter = new(fsmpb.TaskFilter)
	}
	s := &searchState{Query: q, archive: a, low: max(q.Low, q.Filter.First, 1), keys: q.requiredKeys(), anyKeys: q.parentKeys(), results: SearchResult{Low: q.Low}}
	if q.Filter.Last != 0 {
		s.High = min(s.High, q.Filter.Last)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s.expiry = a.currentExpiry()
	for seriesID := range fsm.SeriesCount {
		if !s.mayMatchSeries(seriesID) {
			continue
		}
		series := &a.series[seriesID]
		s.unsearched[seriesID] = a.absentSpans(seriesID)
		if q.onlyRecords != nil {
			s.unsearched[seriesID] = q.onlyRecords[seriesID].Minus(series.coveredSpans())
		}
		for _, f := range series.files {
			if s.overlaps(&f.recordBounds) && len(s.relevantSpans(seriesID, f.covers)) > 0 {
				s.pending = append(s.pending, searchItem{maxID: min(s.High, f.ids.max), file: f, unclosed: f.entries, recordSpans: f.covers})
			}
		}
		for _, b := range series.batches {
			if top := b.idUpperBound(s.High); top >= s.low && s.overlaps(&b.recordBounds) && len(s.relevantSpans(seriesID, spans{b.Span})) > 0 {
				s.pending = append(s.pending, newBatchItem(b, top))
			}
		}
	}
	heap.Init(&s.pending)
	return s
}

// relevantSpans returns the subset of x that the search covers.
func (s *searchState) relevantSpans(seriesID fsm.Series, x spans) spans {
	if s.onlyRecords == nil {
		return x
	}
	return x.Intersect(s.onlyRecords[seriesID])
}

// mayMatchSeries reports whether a series can contain matches.
func (s *searchState) mayMatchSeries(series fsm.Series) bool {
	f := s.Filter
	allowsState := func(x fsm.State) bool { return len(f.States) == 0 || slices.Contains(f.States, uint32(x)) }
	switch {
	case f.WaitsFor != "" || f.ScheduledFor != 0 || s.low > s.High:
		return false
	case s.searchesValues || series == fsm.SeriesValues:
		return s.searchesValues && series == fsm.SeriesValues
	case series == fsm.SeriesSucceeded:
		return allowsState(fsm.Succeeded) && f.Group == 0
	}
	return allowsState(fsm.Dead) || allowsState(fsm.Cancelled)
}

func (s *searchState) overlaps(b *recordBounds) bool {
	f := s.Filter
	return b.ids.max >= s.low && b.ids.min <= s.High && b.finished.max > s.expiry.cutoff &&
		int64(b.submitted.max) >= f.Since && (f.Until == 0 || int64(b.submitted.min) < f.Until)
}

func (s *searchState) run(ctx context.Context) {
	start := time.Now()
	for len(s.pending) > 0 && s.pending[0].maxID >= s.low && ctx.Err() == nil && !s.stopIfTimedOut(start, s.pending[0].maxID) {
		p := heap.Pop(&s.pending).(searchItem)
		switch err := s.readItem(&p); {
		case err == nil:
		case p.file == nil:
			s.results.Incomplete = true
		default:
			seriesID := p.file.series
			s.unsearched[seriesID] = s.unsearched[seriesID].Plus(s.relevantSpans(seriesID, p.recordSpans)...)
			s.archive.markCorrupt(p.file, err)
		}
	}
	for _, p := range s.pending {
		if p.source != nil {
			p.source.release()
		}
	}
}

// stopIfTimedOut ends the search and returns true if it has used up its time. top is the greatest
// ID that has not been searched yet, so the page of results ends at top+1. The search does not stop
// while top is still Query.High, so that every page makes progress.
func (s *searchState) stopIfTimedOut(start time.Time, top uint64) bool {
	if top >= s.High || s.For == 0 || time.Since(start) < s.For {
		return false
	}
	s.low = top + 1
	s.results.Low = top + 1
	s.results.TimedOut = true
	return true
}

func (s *searchState) readItem(p *searchItem) error {
	switch {
	case p.file == nil:
		if err := p.loadBatch(s.low, s.High); err != nil {
			return err
		}
		return s.collect(p.raw, p.covers.From)
	case p.block == nil:
		return s.expandFile(p)
	}
	defer p.source.release()
	if len(s.keys)+len(s.anyKeys) > 0 || s.RequestID != "" {
		if filter, err := s.readFilter(p.source.fileHandle, p.block); err != nil {
			s.archive.markCorrupt(p.file, err) // only the filter is unreadable, so still try the records
		} else if !filter.mayContain(s.keys) || !filter.mayContainParent(s.anyKeys) || !filter.mayContainRequestID(s.RequestID) {
			return nil
		}
	}
	raw, err := s.readRecords(p.source, p.block.recordsAt, p.source.size)
	if err != nil {
		return err
	}
	return s.collect(raw, s.block.From)
}

// expandFile reads a file's directory, and queues the blocks that may contain matches.
func (s *searchState) expandFile(p *searchItem) error {
	src, err := openHandle(p.file.path)
	if errors.Is(err, fs.ErrNotExist) { // the file may have been merged since the search started
		if current := s.archive.locate(p.file.series, p.recordSpans.Last()); current != nil && current.file != nil {
			src, err = openHandle(current.file.path)
		}
	}
	if err != nil {
		return err
	}
	shared := &sharedHandle{src, 1}
	defer shared.release()
	entries, salvaged, err := s.readDirectory(src, p.unclosed)
	if err != nil {
		return err
	}
	listed := make([]Span, len(entries))
	for i, e := range entries {
		listed[i] = e.Span
		if top := e.idUpperBound(s.High); top >= s.low && s.overlaps(&e.recordBounds) && len(s.relevantSpans(p.file.series, p.recordSpans.Intersect(listed[i:i+1]))) > 0 {
			shared.refCount++
			heap.Push(&s.pending, searchItem{maxID: top, file: p.file, source: shared, block: new(e), recordSpans: listed[i : i+1]})
		}
	}
	p.recordSpans = p.recordSpans.Minus(spans(nil).Plus(listed...))
	if salvaged || len(p.recordSpans) > 0 {
		return segment.ErrDamaged
	}
	return nil
}

// collect adds the matches in a block to the results, and keeps the greatest IDs that fit into a
// page.
func (s *searchState) collect(raw []byte, from uint64) error {
	found := s.results.Records
	err := forEachRecord(&s.tasks, raw, from, s.low, s.High, func(r Record) {
		if s.matches(r.Task) && !s.archive.isErased(r) && (s.Match == nil || s.Match(r.Task)) {
			found = append(found, Record{r.Detach(), r.WithoutPayload, r.Number, nil})
		}
	})
	if len(found) == len(s.results.Records) {
		return err
	}
	slices.SortFunc(found, func(a, b Record) int { return cmp.Compare(b.ID, a.ID) })
	found = slices.CompactFunc(found, func(a, b Record) bool { return a.ID == b.ID })
	bytes := 0
	for i, r := range found {
		bytes += len(r.Payload) + len(r.Result)
		if i+1 == s.Limit || bytes >= maxResultBytes || (s.onlyRecords != nil && bytes >= maxPeerPageBytes) {
			found = slices.Delete(found, i+1, len(found))
			s.low = r.ID
			s.results.Low = r.ID
			break
		}
	}
	s.results.Records = found
	return err
}

func (s *searchState) matches(t *fsm.Task) bool {
	return !s.expiry.isExpired(t) && t.Matches(s.Filter) && s.matchesParents(t) && (s.RequestID == "" || s.RequestID == t.RequestID) &&
		(s.UniqueKey == "" || (t.Extras != nil && t.Extras.UniqueKey == s.UniqueKey))
}

func (s *searchState) result() SearchResult {
	s.results.Incomplete = s.results.Incomplete || s.hasRelevantGaps()
	s.results.Records = slices.DeleteFunc(s.results.Records, func(r Record) bool { return r.ID < s.low })
	return s.results
}

// markCorrupt flags a file that could not be read, so that the maintainer checks it.
func (a *Archive) markCorrupt(f *archiveFile, err error) {
	a.mu.Lock()
	known := f.corrupt || !slices.Contains(a.series[f.series].files, f) // the file may just have been removed
	f.corrupt = true
	a.mu.Unlock()
	if !known {
		a.cfg.Logger.Warn("failed to read archive file", slog.String("file", f.path), slog.Any("err", err))
	}
}
