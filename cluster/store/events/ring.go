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

// Config specifies how many events a ring retains, and where.
type Config struct {
	// Dir is the directory for the segment files, which must not be used for anything else. If it
	// is empty, events are kept only in memory.
	Dir string
	// Owner ties the files to one master of one cluster. Files with another owner are discarded.
	Owner string
	// Memory holds the newest MemoryEvents events and any events that are not written yet, up to a
	// total of MemoryBytes.
	MemoryEvents, MemoryBytes int
	// DiskBytes limits the total size of the segments, and SegmentBytes the size of each.
	DiskBytes, SegmentBytes int64
	Logger                  *slog.Logger
	// OnCorruption is called when the disk fails to return a segment intact. Its first argument
	// names the kind of file.
	OnCorruption func(what string, err error)
	// Erased lists the tasks whose errors and other texts must be removed. It may be nil.
	Erased *erasure.Set
	// Peers returns the other masters, or an error if nothing can be fetched now. If Peers is nil,
	// there are no other masters.
	Peers func() ([]Peer, error)
	// Until is nonzero for a ring that holds the events of a log that no longer grows, such as the
	// log from before a restore. It is the index of that log's last entry. Such a ring gets its
	// events only by fetching and importing.
	Until uint64

	files fileSystem // nil selects the operating system's
}

// DefaultConfig returns a configuration that keeps 64 Ki events in memory, limited to 32 MiB, and
// 256 MiB of segments on disk.
func DefaultConfig() Config {
	return Config{
		MemoryEvents: 64 << 10, MemoryBytes: 32 << 20, DiskBytes: 256 << 20, SegmentBytes: 16 << 20,
		Logger: slog.Default(), OnCorruption: func(string, error) {},
	}
}

// ErrClosed is returned to readers once the ring is closed.
var ErrClosed = errors.New("the event log is closed")

// CompactedError means that the events after a position are no longer retained.
type CompactedError struct {
	Oldest uint64 // the first entry whose events are retained
	// Restored is true if the position is from before a restore, and so is not in this log at all.
	Restored bool
}

func (e *CompactedError) Error() string {
	if e.Restored {
		return fmt.Sprintf("compacted: this log position is from before a restore, or from another cluster; this cluster's events begin at entry %d", e.Oldest)
	}
	return fmt.Sprintf("compacted: the oldest entry whose events are retained is %d", e.Oldest)
}

// Ring stores the most recent events. One goroutine appends, and any number may read.
type Ring struct {
	cfg            Config
	disk           diskWriter
	streams        atomic.Int64
	compactedReads atomic.Uint64 // reads that failed with a CompactedError

	backfill   *backfill.Loop
	cancel     context.CancelFunc
	background sync.WaitGroup

	mu             sync.Mutex
	chunks         []*chunk // oldest first, never empty; the last one is being filled
	memoryEvents   int
	memoryBytes    int
	appendedEvents uint64        // since startup
	lastIndex      uint64        // the ring covers all entries up to this index
	published      chan struct{} // closed to wake the readers; nil if no reader waits
	closed         bool
}

// Open loads a ring from its segments. It never fails. If the disk does, the ring logs a warning
// and keeps events only in memory.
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

// Close writes the pending events, and stops the background goroutines and all readers. It waits at
// most stopTimeout for a hung disk to finish those writes.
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

// HasEntry reports whether the ring already covers an entry, so that Append would ignore it.
func (r *Ring) HasEntry(index uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return index <= r.lastIndex
}

// Append copies the record of an entry into the ring. Any entries since the previous call are taken
// to have had no events. Append ignores an entry that the ring already covers.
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

// AppendEmpty records that an entry had no events.
func (r *Ring) AppendEmpty(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index > r.lastIndex {
		r.lastIndex = index
		r.chunks[len(r.chunks)-1].to = index
	}
}

// Publish wakes the readers that wait for new events.
func (r *Ring) Publish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wakeReaders()
}

// wakeReaders is Publish for a caller that holds mu.
func (r *Ring) wakeReaders() {
	if r.published != nil {
		close(r.published)
		r.published = nil
	}
}

// SkipTo tells the ring that the replicated state was replaced by the state after entry index.
// Unless the ring already covers that entry, it discards all events, and fetches those up to the
// entry from other masters.
func (r *Ring) SkipTo(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if index <= r.lastIndex {
		return
	}
	r.lastIndex = index
	r.chunks = []*chunk{newChunk(index)}
	r.memoryEvents = 0
	r.memoryBytes = 0
	r.disk.discardSegments()
	r.backfill.Restart()
	r.wakeReaders()
}

// evict drops the oldest chunks to enforce the memory limits. Unwritten chunks may exceed
// MemoryEvents, so that a brief disk stall does not cause the segments to be discarded.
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
		r.disk.discardSegments() // the disk is too slow, and a gap would follow the segments
	}
}

// Range returns the oldest entry whose events are retained, and the newest entry that the ring
// covers.
func (r *Ring) Range() (oldest, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.oldestIndex(), r.lastIndex
}

// oldestIndex returns the oldest entry whose events are retained. The caller must hold mu.
func (r *Ring) oldestIndex() uint64 {
	if s := r.disk.segments; len(s) > 0 {
		return s[0].from
	}
	return r.chunks[0].from
}

// findChunk returns the chunk that covers an entry, which must be in memory. The caller must hold
// mu.
func (r *Ring) findChunk(index uint64) *chunk {
	return r.chunks[sort.Search(len(r.chunks)-1, func(i int) bool { return r.chunks[i].to >= index })]
}

// publishedChan returns a channel that is closed when more events are published. The caller must
// hold mu.
func (r *Ring) publishedChan() <-chan struct{} {
	if r.published == nil {
		r.published = make(chan struct{})
	}
	return r.published
}

// Stats holds a ring's statistics.
type Stats struct {
	Oldest, Last uint64 // log indexes
	Appended     uint64 // events since startup
	MemoryEvents int
	MemoryBytes  int
	Segments     int
	SegmentBytes int64
	// SegmentsFailed counts how often segments were discarded because of an error, corruption, a
	// slow disk or a replaced state.
	SegmentsFailed uint64
	Streams        int64
	Compacted      uint64 // reads that failed with a CompactedError
}

// Stats returns the ring's current statistics.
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
