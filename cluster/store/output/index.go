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

// indexFormat is the format of the index that is saved next to a file once the file stops growing.
// The index is a segment with two blocks: the summary, and the compressed index. Its header holds
// the file's size. If the index is missing or outdated, the file is scanned instead.
var indexFormat = segment.Format{Magic: "TKOUTIDX", Version: 1}

const (
	maxTaskRanges = 32
	// maxCachedRuns limits the memory for cached file indexes that also exist on disk. It counts
	// their entries, one for each outputRun.
	maxCachedRuns = 128 << 10
)

// taskRange is an inclusive range of task IDs.
type taskRange struct{ low, high uint64 }

// fileSummary is the description of a file that always stays in memory.
type fileSummary struct {
	size            int64
	blockCount      uint64
	nextBlock       uint64 // one more than the highest block number
	newestBlockTime int64
	tasks           []taskRange // sorted ranges that cover all tasks in the file
}

func (m *fileSummary) mayContain(tasks taskRange) bool {
	return slices.ContainsFunc(m.tasks, func(s taskRange) bool { return s.low <= tasks.high && tasks.low <= s.high })
}

// addTask extends the task ranges to cover a task. If there are too many ranges, it merges the two
// closest.
func (m *fileSummary) addTask(task uint64) {
	i, _ := slices.BinarySearchFunc(m.tasks, task, func(s taskRange, task uint64) int { return cmp.Compare(s.high, task) })
	if i < len(m.tasks) && m.tasks[i].low <= task {
		return
	}
	m.tasks = slices.Insert(m.tasks, i, taskRange{task, task})
	if len(m.tasks) <= maxTaskRanges {
		return
	}
	closest := 0
	gap := func(i int) uint64 { return m.tasks[i+1].low - m.tasks[i].high }
	for i := range maxTaskRanges {
		if gap(i) < gap(closest) {
			closest = i
		}
	}
	m.tasks[closest].high = m.tasks[closest+1].high
	m.tasks = slices.Delete(m.tasks, closest+1, closest+2)
}

// fileIndex locates each task's output within a file.
type fileIndex struct {
	offsets []int64             // by block number; 0 if the block is missing
	byTask  map[uint64][]extent // append-only
	runs    int
}

func newFileIndex() *fileIndex { return &fileIndex{byTask: map[uint64][]extent{}} }

func (x *fileIndex) blockOffset(block uint64) int64 {
	if block >= uint64(len(x.offsets)) {
		return 0
	}
	return x.offsets[block]
}

// add records a block at the end of a file, in both the index and the summary.
func (x *fileIndex) add(m *fileSummary, at int64, k *segment.Block, extents []extent) {
	m.size = at + k.Size()
	m.blockCount++
	m.nextBlock = max(m.nextBlock, k.From+1)
	m.newestBlockTime = max(m.newestBlockTime, int64(k.To))
	x.offsets = append(x.offsets, make([]int64, int(m.nextBlock)-len(x.offsets))...)
	x.offsets[k.From], x.runs = at, x.runs+len(extents)
	for _, e := range extents {
		x.byTask[e.task] = append(x.byTask[e.task], e)
		m.addTask(e.task)
	}
}

// buildIndex scans a file and indexes its intact blocks.
func (s *Store) buildIndex(r io.ReaderAt, size int64) (x *fileIndex, m fileSummary, err error) {
	x = newFileIndex()
	h, begin, err := fileFormat.ReadHeader(r)
	if err == nil && h.Owner == s.cfg.Owner {
		_, err = segment.Salvage(r, begin, size, func(at int64, k *segment.Block) {
			if extents, _, err := decodeExtents(k); err == nil && x.blockOffset(k.From) == 0 {
				x.add(&m, at, k, extents)
			}
		})
	}
	if errors.Is(err, segment.ErrDamaged) {
		err = nil
	}
	return x, m, err
}

// setIndex replaces a file's index and summary. The caller must hold f.ioMu.
func (s *Store) setIndex(f *outputFile, x *fileIndex, m fileSummary, saved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.diskBytes += m.size - f.size
	f.index = x
	f.fileSummary = m
	f.indexSaved = saved
	f.usedAt = time.Now()
}

// loadIndex loads a file's index into memory, and rebuilds it if necessary. The caller must hold
// f.ioMu.
func (s *Store) loadIndex(f *outputFile) error {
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
		s.AdvanceHorizon(f.newestBlockTime)
		return cmp.Or(s.removeFile(f), errRemoved)
	} else if err != nil {
		return err
	}
	defer r.Close()
	x, m, err := s.buildIndex(r, f.size)
	if err == nil {
		err = errors.Join(removeIfExists(f.path+indexSuffix), r.Truncate(m.size))
	}
	if err == nil {
		s.setIndex(f, x, m, false)
	}
	return err
}

// readIndex reads the saved summary of a file, and also its index if withIndex is set. It fails if
// they were saved for a different file size.
func (s *Store) readIndex(path string, size int64, withIndex bool) (x *fileIndex, m fileSummary, err error) {
	r, err := os.Open(path + indexSuffix)
	if err != nil {
		return nil, m, err
	}
	defer r.Close()
	h, at, err := indexFormat.ReadHeader(r)
	var k segment.Block
	if err != nil || h.From != uint64(size) || k.Read(r, at, maxFileBytes) != nil {
		return nil, m, segment.ErrDamaged
	}
	m = fileSummary{size: size, blockCount: uint64(k.Count), nextBlock: k.From, newestBlockTime: int64(k.To)}
	d := segment.Cursor{Rest: k.Body}
	for len(d.Rest) > 0 {
		m.tasks = append(m.tasks, taskRange{d.Number(), d.Number()})
	}
	if !withIndex || d.Err != nil {
		return nil, m, d.Err
	}
	if err := k.Read(r, at+k.Size(), maxFileBytes); err != nil {
		return nil, m, err
	}
	buf := s.codecBuffers.Get().(*codecBuffer)
	defer s.codecBuffers.Put(buf)
	d.Rest, d.Err = buf.codec.Decompress(nil, k.Body)
	x = newFileIndex()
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
func (s *Store) saveIndex(f *outputFile) error {
	f.ioMu.Lock()
	defer f.ioMu.Unlock()
	switch {
	case f.index == nil:
		return nil
	case f.blockCount == 0:
		return s.removeFile(f)
	}
	if err := s.sync(f); err != nil {
		return err
	}
	first := segment.Block{Count: uint32(f.blockCount), From: f.nextBlock, To: uint64(f.newestBlockTime)}
	for _, t := range f.tasks {
		first.Body = appendNumbers(first.Body, t.low, t.high)
	}
	raw := appendNumbers(nil, f.nextBlock)
	for _, at := range f.index.offsets {
		raw = appendNumbers(raw, uint64(at))
	}
	for _, task := range slices.Sorted(maps.Keys(f.index.byTask)) {
		raw = appendExtents(raw, f.index.byTask[task])
	}
	buf := s.codecBuffers.Get().(*codecBuffer)
	defer s.codecBuffers.Put(buf)
	second := segment.Block{Body: buf.codec.Compress(nil, raw)}
	header := indexFormat.AppendHeader(nil, segment.Header{Owner: s.cfg.Owner, From: uint64(f.size)})
	if err := s.replaceFile(f.path+indexSuffix, second.Append(first.Append(header))); err != nil {
		return err
	}
	s.setIndex(f, f.index, f.fileSummary, true)
	return nil
}

// saveIndexes saves the indexes of the files that are full, or have not grown for some time.
func (s *Store) saveIndexes(idle time.Duration) {
	for _, f := range s.filesWhere(func(f *outputFile) bool {
		return !f.indexSaved && f.index != nil && (f.writeErr == nil || f.blockCount == 0) && (time.Since(f.grownAt) >= idle || f.index.runs >= maxFileRuns)
	}) {
		if err := s.saveIndex(f); err != nil {
			s.recordWriteResult(err)
		}
	}
	s.trimCache()
}

// trimCache evicts the least recently used saved indexes from memory.
func (s *Store) trimCache() {
	cached := s.filesWhere(func(f *outputFile) bool { return f.index != nil })
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortFunc(cached, func(a, b *outputFile) int { return b.usedAt.Compare(a.usedAt) })
	runs := 0
	for _, f := range cached {
		if f.index == nil || !f.indexSaved {
			continue
		}
		runs += f.index.runs
		if runs > maxCachedRuns && f.ioMu.TryLock() {
			f.index = nil
			f.ioMu.Unlock()
		}
	}
}
