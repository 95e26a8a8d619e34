package events

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/taskraft/taskraft/cluster/store/backfill"
	"github.com/taskraft/taskraft/cluster/store/erasure"
)

// Config says how much a ring keeps, and where.
type Config struct {
	// Dir is where the segment files are; nothing else uses it. Empty: memory only.
	Dir string
	// Owner ties the files to a master of a cluster: those of another are forgotten.
	Owner string
	// MemoryEvents are kept in memory, and what is not written yet, as long as it is
	// within MemoryBytes.
	MemoryEvents, MemoryBytes int
	// DiskBytes bounds all segments together, SegmentBytes each.
	DiskBytes, SegmentBytes int64
	Logger                  *slog.Logger
	// OnCorruption is told of a segment that the disk did not return intact, with the kind of its file.
	OnCorruption func(what string, err error)
	// Erased has the tasks whose errors and other texts are to be removed; nil: none.
	Erased *erasure.Set
	// Peers returns the other masters, or why nothing can be fetched now; nil: there are none.
	Peers func() ([]Peer, error)
	// Until makes this the ring of a log that has ended at that entry. Its events are only fetched and imported.
	Until uint64

	files fileSystem // nil: the operating system's
}

// DefaultConfig returns 64 Ki events, at most 32 MiB, in memory and 256 MiB of segments.
func DefaultConfig() Config {
	return Config{
		MemoryEvents: 64 << 10, MemoryBytes: 32 << 20, DiskBytes: 256 << 20, SegmentBytes: 16 << 20,
		Logger: slog.Default(), OnCorruption: func(string, error) {},
	}
}

// ErrClosed is what readers get that wait while the ring is closed.
var ErrClosed = errors.New("the ring of events is closed")

// CompactedError says that the events behind a place are not kept any more.
type CompactedError struct {
	Oldest uint64 // entry from which on all are
	// Restored is true if the place is from before a restore, and so not in this log at all.
	Restored bool
}

func (e *CompactedError) Error() string {
	if e.Restored {
		return fmt.Sprintf("compacted: this log position is from before a restore, or from another cluster; this cluster's events begin at entry %d", e.Oldest)
	}
	return fmt.Sprintf("compacted: the oldest entry whose events are retained is %d", e.Oldest)
}

// Ring keeps the newest events. One goroutine appends, any number read.
type Ring struct {
	cfg            Config
	disk           diskWriter
	streams        atomic.Int64
	compactedReads atomic.Uint64 // with a CompactedError

	backfill   *backfill.Loop
	cancel     context.CancelFunc
	background sync.WaitGroup

	mu             sync.Mutex
	chunks         []*chunk // oldest first, never empty; the last one is being filled
	memoryEvents   int      // in chunks
	memoryBytes    int
	appendedEvents uint64        // events
	lastIndex      uint64        // all entries up to it are known
	published      chan struct{} // closed when last has moved; nil: no reader waits
	closed         bool
}

// Open returns a ring with what its segments hold. It does not fail: where the disk
// does, the ring has only its memory, and says so in the log.
func Open(cfg Config) *Ring {
	if cfg.files == nil {
		cfg.files = osFileSystem{}
	}
	cfg.Erased = cmp.Or(cfg.Erased, new(erasure.Set))
	ctx, cancel := context.WithCancel(context.Background())
	r := &Ring{cfg: cfg, backfill: backfill.NewLoop(), cancel: cancel}
	r.disk.init(r)
	if cfg.Dir != "" && cfg.DiskBytes > 0 {
		r.lastIndex = r.disk.load()
	}
	r.chunks = []*chunk{newChunk(r.lastIndex)}
	r.disk.start()
	r.background.Go(func() { r.backfill.Run(ctx, fetchInterval, r.fetchOlder) })
	r.background.Go(func() { r.runEraser(ctx) })
	return r
}

// Close writes what is not on disk yet and ends the goroutine, and all readers. A disk
// that hangs is left behind.
func (r *Ring) Close() {
	r.mu.Lock()
	wasClosed := r.closed
	r.closed = true
	r.wakeReaders()
	r.mu.Unlock()
	if !wasClosed {
		r.cancel()
		r.background.Wait()
		r.disk.stop()
	}
}

// HasEntry reports whether the ring has what Append would bring for an entry.
func (r *Ring) HasEntry(index uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return index <= r.lastIndex
}

// Append adds the record of an entry, which it copies. The entries between the last
// one and this had no events. Entries that the ring knows already change nothing.
func (r *Ring) Append(index uint64, record []byte, events int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index <= r.lastIndex {
		return
	}
	c := r.chunks[len(r.chunks)-1]
	before := len(c.data)
	c.add(index, record, events)
	r.lastIndex = index
	r.memoryEvents += events
	r.memoryBytes += len(c.data) - before
	r.appendedEvents += uint64(events)
	r.disk.addPending(len(c.data) - before)
	if len(c.data) >= maxChunkBytes {
		r.chunks = append(r.chunks, newChunk(index))
		r.evict()
	}
}

// AppendEmpty says that the entry had no events.
func (r *Ring) AppendEmpty(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.lastIndex {
		r.lastIndex = index
		r.chunks[len(r.chunks)-1].to = index
	}
}

// Publish wakes the readers that wait for what was appended.
func (r *Ring) Publish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeReaders()
}

// wakeReaders is Publish with mu held.
func (r *Ring) wakeReaders() {
	if r.published != nil {
		close(r.published)
		r.published = nil
	}
}

// SkipTo says that the table was replaced by one as it is behind an entry. Unless the
// ring knows that entry, it forgets everything, and fetches what led there from other masters.
func (r *Ring) SkipTo(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index <= r.lastIndex {
		return
	}
	r.lastIndex = index
	r.chunks, r.memoryEvents, r.memoryBytes = []*chunk{newChunk(index)}, 0, 0
	r.disk.discardSegments()
	r.backfill.Restart()
	r.wakeReaders()
}

// evict keeps the bounds of what is in memory. What is not on disk yet may be more
// events than are asked for: a disk that stalls for a moment costs no segments.
func (r *Ring) evict() {
	n := 0
	for ; n < len(r.chunks)-1; n++ {
		c := r.chunks[n]
		evictable := r.memoryEvents-c.events >= r.cfg.MemoryEvents && (!r.disk.isEnabled() || c.to <= r.disk.writtenIndex)
		if r.memoryBytes <= r.cfg.MemoryBytes && !evictable {
			break
		}
		r.memoryEvents -= c.events
		r.memoryBytes -= len(c.data)
	}
	if n == 0 {
		return
	}
	evictedUpTo := r.chunks[n-1].to
	r.chunks = slices.Delete(r.chunks, 0, n)
	if r.disk.isEnabled() && r.disk.writtenIndex < evictedUpTo {
		r.disk.discardSegments() // it is too slow: a gap would follow
	}
}

// Range returns the oldest entry whose events are kept, and the newest that is known.
func (r *Ring) Range() (oldest, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.oldestIndex(), r.lastIndex
}

// oldestIndex is with mu held.
func (r *Ring) oldestIndex() uint64 {
	if s := r.disk.segments; len(s) > 0 {
		return s[0].from
	}
	return r.chunks[0].from
}

// findChunk returns the chunk that covers an entry which memory has; with mu held.
func (r *Ring) findChunk(index uint64) *chunk {
	return r.chunks[sort.Search(len(r.chunks)-1, func(i int) bool { return r.chunks[i].to >= index })]
}

// publishedChan returns a channel that is closed when there is more; with mu held.
func (r *Ring) publishedChan() <-chan struct{} {
	if r.published == nil {
		r.published = make(chan struct{})
	}
	return r.published
}

// Stats are a ring's figures.
type Stats struct {
	Oldest, Last   uint64 // entries
	Appended       uint64 // events, since the start
	MemoryEvents   int
	MemoryBytes    int
	Segments       int
	SegmentBytes   int64
	SegmentsFailed uint64 // times that the segments were given up: errors, damage, a slow disk, another table
	Streams        int64
	Compacted      uint64 // readers that came too late
}

// Stats returns the ring's figures.
func (r *Ring) Stats() Stats {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := Stats{
		Oldest: r.oldestIndex(), Last: r.lastIndex, Appended: r.appendedEvents, MemoryEvents: r.memoryEvents, MemoryBytes: r.memoryBytes,
		Segments: len(r.disk.segments), SegmentsFailed: r.disk.discardCount,
		Streams: r.streams.Load(), Compacted: r.compactedReads.Load(),
	}
	s.SegmentBytes = r.disk.totalBytes()
	return s
}
