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
	readers = 4 // searches at a time
	// foundBytes limits the payloads and results that one search returns.
	foundBytes = 8 << 20
	// answerWithin is how long a caller waits for a slot and for the disk.
	answerWithin = 10 * time.Second
)

// ErrBusy means that the disk does not answer, or that too many searches are under way.
var ErrBusy = errors.New("the archive did not answer in time")

// Query selects records. All of its conditions must hold.
type Query struct {
	Low, High uint64 // ids, inclusive
	Filter    *fsmpb.TaskFilter
	UniqueKey string
	Match     func(*fsm.Task) bool // nil: all; it sees no deleted task, and must not keep any

	Limit int           // of the records that are returned
	For   time.Duration // after this time the search returns what it has; 0: no limit

	values bool                    // it is a ValueQuery
	among  *[fsm.SeriesCount]spans // in a search for a peer: the records that it lacks
}

// SearchResult is the result of a search.
type SearchResult struct {
	Records []Record // greatest id first
	// Low is the id from which up Records has all matches. If it is above Query.Low, there may be more below.
	Low      uint64
	TimedOut bool
	// Incomplete is set if records that might have matched were on no master that answered.
	Incomplete bool
}

// Search returns the matching records with the greatest ids. Errors: ErrBusy, and ctx's.
func (a *Archive) Search(ctx context.Context, q Query) (SearchResult, error) {
	s := a.newSearch(q)
	if len(s.todo) == 0 && !s.lacking() {
		return s.result(), nil
	}
	slots := a.searches
	if q.among != nil {
		slots = a.serving
	} else if q.Low == q.High {
		slots = a.lookups
	}
	ctx, cancel := context.WithTimeoutCause(ctx, answerWithin+q.For, ErrBusy)
	defer cancel()
	select {
	case s.reader = <-slots:
	case <-ctx.Done():
		return SearchResult{}, context.Cause(ctx)
	}
	done := make(chan struct{})
	go func() { // it ends with ctx, unless the disk hangs
		if s.run(ctx); q.among == nil && s.lacking() {
			s.askPeers(ctx)
		}
		slots <- s.reader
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

// search reads files and blocks in the order of the greatest id that they can contribute. So at any moment
// it has all matches above some id.
type search struct {
	Query
	*reader
	archive *Archive
	found   SearchResult
	low     uint64 // rises when the page is full
	keys    []uint64
	expiry  expiry
	todo    parts
	unread  [fsm.SeriesCount]spans // what this master lacks, or has failed to read
}

// part is something to read: a batch, a file whose directory is unread, or one block of a file.
type part struct {
	top uint64 // none of its matches has a greater id

	raw    []byte          // of a batch
	unread []unreadTask    // instead of raw, until readBatch
	values []fsm.ValuePart // the same
	covers Span

	file     *file
	unclosed []entry
	clean    bool  // the file has no deleted records
	all      spans // the records of the file or block

	source *sharedSource
	block  *entry
}

// partOf returns a batch as a part. With mu held.
func partOf(b *batch, top uint64) part {
	b.shared = true
	return part{top: top, raw: b.raw, unread: b.unread, values: b.values, covers: b.Span}
}

// readBatch fills in the records of a batch that only refers to them, at least those with ids from low to high.
func (p *part) readBatch(low, high uint64) (err error) {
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

// sharedSource is closed with the last of its blocks.
type sharedSource struct {
	source
	blocks int
}

func (s *sharedSource) release() {
	if s.blocks--; s.blocks <= 0 {
		_ = s.Close() // it was only read
	}
}

type parts []part

func (p parts) Len() int           { return len(p) }
func (p parts) Less(i, j int) bool { return p[i].top > p[j].top }
func (p parts) Swap(i, j int)      { p[i], p[j] = p[j], p[i] }
func (p *parts) Push(x any)        { *p = append(*p, x.(part)) }

func (p *parts) Pop() any {
	last := (*p)[len(*p)-1]
	*p = (*p)[:len(*p)-1]
	return last
}

func (a *Archive) newSearch(q Query) *search {
	if q.Filter == nil {
		q.Filter = new(fsmpb.TaskFilter)
	}
	s := &search{Query: q, archive: a, low: max(q.Low, q.Filter.First, 1), keys: q.keys(), found: SearchResult{Low: q.Low}}
	if q.Filter.Last != 0 {
		s.High = min(s.High, q.Filter.Last)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s.expiry = a.expiry()
	for which := range fsm.SeriesCount {
		if !s.wants(which) {
			continue
		}
		series := &a.series[which]
		if s.unread[which] = a.lacks(which); q.among != nil {
			s.unread[which] = q.among[which].Minus(series.have())
		}
		for _, f := range series.files {
			if s.overlaps(&f.bounds) && len(s.concerning(which, f.covers)) > 0 {
				s.todo = append(s.todo, part{top: min(s.High, f.ids.max), file: f, unclosed: f.entries, all: f.covers})
			}
		}
		for _, b := range series.batches {
			if top := b.top(s.High); top >= s.low && s.overlaps(&b.bounds) && len(s.concerning(which, spans{b.Span})) > 0 {
				s.todo = append(s.todo, partOf(b, top))
			}
		}
	}
	heap.Init(&s.todo)
	return s
}

// concerning returns those of some records that the search is about.
func (s *search) concerning(which fsm.Series, x spans) spans {
	if s.among == nil {
		return x
	}
	return x.Intersect(s.among[which])
}

// wants reports whether a series can have matches.
func (s *search) wants(series fsm.Series) bool {
	f := s.Filter
	state := func(x fsm.State) bool { return len(f.States) == 0 || slices.Contains(f.States, uint32(x)) }
	switch {
	case f.WaitsFor != "" || s.low > s.High:
		return false
	case s.values || series == fsm.SeriesValues:
		return s.values && series == fsm.SeriesValues
	case series == fsm.SeriesSucceeded:
		return state(fsm.Succeeded) && f.Group == 0
	}
	return state(fsm.Dead) || state(fsm.Cancelled)
}

func (s *search) overlaps(b *bounds) bool {
	f := s.Filter
	return b.ids.max >= s.low && b.ids.min <= s.High && b.finished.max > s.expiry.cutoff &&
		int64(b.submitted.max) >= f.Since && (f.Until == 0 || int64(b.submitted.min) < f.Until)
}

func (s *search) run(ctx context.Context) {
	began := time.Now()
	for len(s.todo) > 0 && s.todo[0].top >= s.low && ctx.Err() == nil && !s.timeIsUp(began, s.todo[0].top) {
		p := heap.Pop(&s.todo).(part)
		switch err := s.read(&p); {
		case err == nil:
		case p.file == nil:
			s.found.Incomplete = true
		default:
			which := p.file.series
			s.unread[which] = s.unread[which].Plus(s.concerning(which, p.all)...)
			s.archive.suspect(p.file, err)
		}
	}
	for _, p := range s.todo {
		if p.source != nil {
			p.source.release()
		}
	}
}

// timeIsUp ends the page above top if the search has taken its time, and the next page would begin lower.
func (s *search) timeIsUp(began time.Time, top uint64) bool {
	if top >= s.High || s.For == 0 || time.Since(began) < s.For {
		return false
	}
	s.low, s.found.Low, s.found.TimedOut = top+1, top+1, true
	return true
}

func (s *search) read(p *part) error {
	switch {
	case p.file == nil:
		if err := p.readBatch(s.low, s.High); err != nil {
			return err
		}
		return s.collect(p.raw, p.covers.From)
	case p.block == nil:
		return s.open(p)
	}
	defer p.source.release()
	if len(s.keys) > 0 {
		if filter, err := s.filter(p.source.source, p.block); err != nil {
			s.archive.suspect(p.file, err) // the records may be intact
		} else if !filter.mayHave(s.keys) {
			return nil
		}
	}
	raw, err := s.records(p.source, p.block.recordsAt, p.source.size)
	if err != nil {
		return err
	}
	return s.collect(raw, s.block.From)
}

// open replaces a file by those of its blocks that can have matches.
func (s *search) open(p *part) error {
	src, err := openSource(p.file.path)
	if errors.Is(err, fs.ErrNotExist) { // it may have been merged since the search began
		if now := s.archive.locate(p.file.series, p.all.Last()); now != nil && now.file != nil {
			src, err = openSource(now.file.path)
		}
	}
	if err != nil {
		return err
	}
	shared := &sharedSource{src, 1}
	defer shared.release()
	entries, salvaged, err := s.directory(src, p.unclosed)
	if err != nil {
		return err
	}
	listed := make([]Span, len(entries))
	for i, e := range entries {
		listed[i] = e.Span
		if top := e.top(s.High); top >= s.low && s.overlaps(&e.bounds) && len(s.concerning(p.file.series, p.all.Intersect(listed[i:i+1]))) > 0 {
			shared.blocks++
			heap.Push(&s.todo, part{top: top, file: p.file, source: shared, block: new(e), all: listed[i : i+1]})
		}
	}
	if p.all = p.all.Minus(spans(nil).Plus(listed...)); salvaged || len(p.all) > 0 {
		return segment.ErrDamaged
	}
	return nil
}

// collect adds the matches of a block, and keeps the best of all.
func (s *search) collect(raw []byte, from uint64) error {
	found := s.found.Records
	err := eachRecord(&s.tasks, raw, from, s.low, s.High, func(r Record) {
		if s.matches(r.Task) && !s.archive.isErased(r) && (s.Match == nil || s.Match(r.Task)) {
			found = append(found, Record{r.Detach(), r.WithoutPayload, r.Number, nil})
		}
	})
	if len(found) == len(s.found.Records) {
		return err
	}
	slices.SortFunc(found, func(a, b Record) int { return cmp.Compare(b.ID, a.ID) })
	found = slices.CompactFunc(found, func(a, b Record) bool { return a.ID == b.ID })
	bytes := 0
	for i, r := range found {
		if bytes += len(r.Payload) + len(r.Result); i+1 == s.Limit || bytes >= foundBytes || s.among != nil && bytes >= findBytes {
			found, s.low, s.found.Low = slices.Delete(found, i+1, len(found)), r.ID, r.ID
			break
		}
	}
	s.found.Records = found
	return err
}

func (s *search) matches(t *fsm.Task) bool {
	return !s.expiry.covers(t) && t.Matches(s.Filter) &&
		(s.UniqueKey == "" || t.Extras != nil && t.Extras.UniqueKey == s.UniqueKey)
}

func (s *search) result() SearchResult {
	s.found.Incomplete = s.found.Incomplete || s.lacking()
	s.found.Records = slices.DeleteFunc(s.found.Records, func(r Record) bool { return r.ID < s.low })
	return s.found
}

// suspect has the keeper look at a file that could not be read.
func (a *Archive) suspect(f *file, err error) {
	a.mu.Lock()
	known := f.damaged || !slices.Contains(a.series[f.series].files, f) // it may just have been removed
	f.damaged = true
	a.mu.Unlock()
	if !known {
		a.cfg.Logger.Warn("archive file not readable", slog.String("file", f.path), slog.Any("err", err))
	}
}
