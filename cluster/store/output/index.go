package output

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/segment"
)

// An index is saved beside a file that has stopped growing, as a segment of two blocks: the summary, and the
// compressed index. Its header has the size of the file. If it is missing or outdated, the file is scanned.
var indexFormat = segment.Format{Magic: "TKOUTIDX", Version: 1}

const (
	maxSpans = 32
	// cachedRuns bounds the saved indexes that stay in memory.
	cachedRuns = 128 << 10
)

// span is a range of task ids, inclusive.
type span struct{ low, high uint64 }

// summary is what memory always has of a file.
type summary struct {
	size   int64
	blocks uint64 // how many it has
	next   uint64 // the number after that of its highest block
	newest int64  // the time of its newest block
	tasks  []span // they cover all its tasks
}

func (m *summary) mayHave(tasks span) bool {
	return slices.ContainsFunc(m.tasks, func(s span) bool { return s.low <= tasks.high && tasks.low <= s.high })
}

// cover adds a task. When there are too many spans, it joins the two that are closest.
func (m *summary) cover(task uint64) {
	i, _ := slices.BinarySearchFunc(m.tasks, task, func(s span, task uint64) int { return cmp.Compare(s.high, task) })
	if i < len(m.tasks) && m.tasks[i].low <= task {
		return
	}
	if m.tasks = slices.Insert(m.tasks, i, span{task, task}); len(m.tasks) <= maxSpans {
		return
	}
	closest, gap := 0, func(i int) uint64 { return m.tasks[i+1].low - m.tasks[i].high }
	for i := range maxSpans {
		if gap(i) < gap(closest) {
			closest = i
		}
	}
	m.tasks[closest].high = m.tasks[closest+1].high
	m.tasks = slices.Delete(m.tasks, closest+1, closest+2)
}

// index says where in a file the output of each task is.
type index struct {
	offsets []int64             // by block number; 0: the block is missing
	byTask  map[uint64][]extent // only appended to
	runs    int
}

func newIndex() *index { return &index{byTask: map[uint64][]extent{}} }

func (x *index) offsetOf(block uint64) int64 {
	if block >= uint64(len(x.offsets)) {
		return 0
	}
	return x.offsets[block]
}

// add notes the block at the end of a file, also in its summary.
func (x *index) add(m *summary, at int64, k *segment.Block, extents []extent) {
	m.size, m.blocks, m.next, m.newest = at+k.Size(), m.blocks+1, max(m.next, k.From+1), max(m.newest, int64(k.To))
	x.offsets = append(x.offsets, make([]int64, int(m.next)-len(x.offsets))...)
	x.offsets[k.From], x.runs = at, x.runs+len(extents)
	for _, e := range extents {
		x.byTask[e.task] = append(x.byTask[e.task], e)
		m.cover(e.task)
	}
}

// scan indexes the intact blocks of a file.
func (s *Store) scan(r io.ReaderAt, size int64) (x *index, m summary, err error) {
	x = newIndex()
	h, begin, err := format.ReadHeader(r)
	if err == nil && h.Owner == s.cfg.Owner {
		_, err = segment.Salvage(r, begin, size, func(at int64, k *segment.Block) {
			if extents, _, err := extentsOf(k); err == nil && x.offsetOf(k.From) == 0 {
				x.add(&m, at, k, extents)
			}
		})
	}
	if errors.Is(err, segment.ErrDamaged) {
		err = nil
	}
	return x, m, err
}

// setIndex replaces what is known about a file. With f.io held.
func (s *Store) setIndex(f *file, x *index, m summary, saved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes += m.size - f.size
	f.index, f.summary, f.saved, f.usedAt = x, m, saved, time.Now()
}

// loadIndex brings a file's index into memory. With f.io held.
func (s *Store) loadIndex(f *file) error {
	switch {
	case f.removed:
		return errRemoved
	case f.index != nil:
		return nil
	}
	s.trimCache()
	if x, m, err := s.readIndex(f.path, f.size, true); err == nil {
		s.setIndex(f, x, m, true)
		return nil
	}
	r, err := os.OpenFile(f.path+dataSuffix, os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) {
		s.AdvanceHorizon(f.newest)
		return cmp.Or(s.remove(f), errRemoved)
	} else if err != nil {
		return err
	}
	defer r.Close()
	x, m, err := s.scan(r, f.size)
	if err == nil {
		err = errors.Join(unlink(f.path+indexSuffix), r.Truncate(m.size))
	}
	if err == nil {
		s.setIndex(f, x, m, false)
	}
	return err
}

// readIndex reads the saved summary of a file that has a size, and with whole also its index.
func (s *Store) readIndex(path string, size int64, whole bool) (x *index, m summary, err error) {
	r, err := os.Open(path + indexSuffix)
	if err != nil {
		return nil, m, err
	}
	defer r.Close()
	h, at, err := indexFormat.ReadHeader(r)
	var k segment.Block
	if err != nil || h.From != uint64(size) || k.Read(r, at, fileBytes) != nil {
		return nil, m, segment.ErrDamaged
	}
	m = summary{size: size, blocks: uint64(k.Count), next: k.From, newest: int64(k.To)}
	d := segment.Cursor{Rest: k.Body}
	for len(d.Rest) > 0 {
		m.tasks = append(m.tasks, span{d.Number(), d.Number()})
	}
	if !whole || d.Err != nil {
		return nil, m, d.Err
	}
	if err := k.Read(r, at+k.Size(), fileBytes); err != nil {
		return nil, m, err
	}
	buf := s.scratches.Get().(*scratch)
	defer s.scratches.Put(buf)
	d.Rest, d.Err = buf.codec.Decompress(nil, k.Body)
	x = newIndex()
	for range d.Count() {
		x.offsets = append(x.offsets, int64(d.Number()))
	}
	for ; len(d.Rest) > 0; x.runs++ {
		e := readExtent(&d, d.Number())
		x.byTask[e.task] = append(x.byTask[e.task], e)
	}
	return x, m, d.Err
}

func appendExtents(b []byte, extents []extent) []byte {
	for _, e := range extents {
		b = e.append(appendNumbers(b, uint64(e.block)))
	}
	return b
}

// saveIndex makes a file durable, and saves its index.
func (s *Store) saveIndex(f *file) error {
	f.io.Lock()
	defer f.io.Unlock()
	switch {
	case f.index == nil:
		return nil
	case f.blocks == 0:
		return s.remove(f)
	}
	if err := s.sync(f); err != nil {
		return err
	}
	first := segment.Block{Count: uint32(f.blocks), From: f.next, To: uint64(f.newest)}
	for _, t := range f.tasks {
		first.Body = appendNumbers(first.Body, t.low, t.high)
	}
	raw := appendNumbers(nil, f.next)
	for _, at := range f.index.offsets {
		raw = appendNumbers(raw, uint64(at))
	}
	for _, task := range slices.Sorted(maps.Keys(f.index.byTask)) {
		raw = appendExtents(raw, f.index.byTask[task])
	}
	buf := s.scratches.Get().(*scratch)
	defer s.scratches.Put(buf)
	second := segment.Block{Body: buf.codec.Compress(nil, raw)}
	header := indexFormat.AppendHeader(nil, segment.Header{Owner: s.cfg.Owner, From: uint64(f.size)})
	if err := s.replace(f.path+indexSuffix, second.Append(first.Append(header))); err != nil {
		return err
	}
	s.setIndex(f, f.index, f.summary, true)
	return nil
}

// saveIndexes saves the indexes of the files that are full, or have not grown for some time.
func (s *Store) saveIndexes(idle time.Duration) {
	for _, f := range s.filesWhere(func(f *file) bool {
		return !f.saved && f.index != nil && (f.broken == nil || f.blocks == 0) && (time.Since(f.grownAt) >= idle || f.index.runs >= fileRuns)
	}) {
		if err := s.saveIndex(f); err != nil {
			s.note(err)
		}
	}
	s.trimCache()
}

// trimCache drops the saved indexes that were used least recently.
func (s *Store) trimCache() {
	cached := s.filesWhere(func(f *file) bool { return f.index != nil })
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortFunc(cached, func(a, b *file) int { return b.usedAt.Compare(a.usedAt) })
	runs := 0
	for _, f := range cached {
		if f.index == nil || !f.saved {
			continue
		}
		if runs += f.index.runs; runs > cachedRuns && f.io.TryLock() {
			f.index = nil
			f.io.Unlock()
		}
	}
}
