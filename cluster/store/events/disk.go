package events

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	format "github.com/taskraft/taskraft/cluster/store/segment"
)

const (
	// writeDelay is how long a small amount of events waits for more before it is written.
	writeDelay = 200 * time.Millisecond
	// retryDelay is how long writes are suspended after a disk error.
	retryDelay = 10 * time.Second
	// stopTimeout limits how long stop waits for a disk that may hang.
	stopTimeout = 2 * time.Second
	// flushTimeout is the longest that a healthy disk takes to write all events that fit into
	// memory.
	flushTimeout = 30 * time.Second
)

// fileSystem holds the file operations that a ring uses for writing. Tests replace it to inject
// faults.
type fileSystem interface {
	open(path string) (writableFile, error)
	remove(path string) error
}

type writableFile interface {
	io.WriteCloser
	Sync() error
	Truncate(size int64) error
	Seek(offset int64, whence int) (int64, error)
}

type osFileSystem struct{}

func (osFileSystem) open(path string) (writableFile, error) { return format.OpenForWriting(path) }
func (osFileSystem) remove(path string) error               { return os.Remove(path) }

// diskWriter writes the ring's chunks to segments in the background. Ring.mu guards its mutable
// fields, except the last group, which only the writer goroutine uses.
type diskWriter struct {
	ring *Ring
	// wakeup is signalled when pendingBytes becomes nonzero or reaches a full chunk, and when the
	// segments are discarded.
	wakeup   chan struct{}
	requests chan func()
	stopping chan struct{}
	done     chan struct{}

	segments     []*segment // oldest first; they cover all entries up to writtenIndex without a gap
	writtenIndex uint64
	// lastChunk is the chunk that was written last. lastChunkBytes and lastChunkEvents measure its
	// written prefix.
	lastChunk       *chunk
	lastChunkBytes  int
	lastChunkEvents int
	pendingBytes    int // appended but not yet written
	epoch           int // incremented by discardSegments
	pathsToRemove   []string
	discardCount    uint64

	// These fields are used only by the writer goroutine.
	out      writableFile // the newest segment's file; nil if none is open
	outEpoch int          // the epoch in which out was opened
	buf      []byte
	retryAt  time.Time // no writes are attempted before this time
	err      error     // the error of the last write or sync
}

func (d *diskWriter) init(r *Ring) {
	d.ring = r
	d.wakeup, d.requests = make(chan struct{}, 1), make(chan func())
	d.stopping, d.done = make(chan struct{}), make(chan struct{})
}

func (d *diskWriter) isEnabled() bool { return d.ring.cfg.Dir != "" && d.ring.cfg.DiskBytes > 0 }

func (d *diskWriter) start() {
	if !d.isEnabled() {
		close(d.done)
		return
	}
	go d.run()
}

// stop tells the goroutine to write the pending events and exit, and waits for it up to
// stopTimeout.
func (d *diskWriter) stop() {
	close(d.stopping)
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-d.done:
	case <-timer.C:
		d.ring.cfg.Logger.Warn("failed to write events before shutdown: the disk is unresponsive", slog.String("dir", d.ring.cfg.Dir))
	}
}

// addPending records that n bytes were appended, and wakes the goroutine if necessary. The caller
// must hold Ring.mu.
func (d *diskWriter) addPending(n int) {
	if d.pendingBytes == 0 || (d.pendingBytes < maxChunkBytes && d.pendingBytes+n >= maxChunkBytes) {
		select {
		case d.wakeup <- struct{}{}:
		default:
		}
	}
	d.pendingBytes += n
}

// discardSegments discards all segments, because a gap separates them from the chunks in memory.
// The caller must hold Ring.mu, and must already have updated the chunks.
func (d *diskWriter) discardSegments() {
	if len(d.segments) > 0 {
		d.discardCount++
	}
	d.dropOldest(len(d.segments))
	d.lastChunk = nil
	d.lastChunkBytes = 0
	d.lastChunkEvents = 0
	d.writtenIndex = d.ring.chunks[0].from - 1
	d.pendingBytes = d.ring.memoryBytes
	d.epoch++
	select {
	case d.wakeup <- struct{}{}:
	default:
	}
}

var errDiskHung = errors.New("the disk is unresponsive")

// Flush makes everything appended so far durable, including the entries that had no events. It
// returns an error if the disk has failed or hangs, or when ctx is done.
func (r *Ring) Flush(ctx context.Context) error {
	d := &r.disk
	if !d.isEnabled() {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, flushTimeout, errDiskHung)
	defer cancel()
	return d.runInWriter(ctx, func() error {
		d.writePending(true)
		d.closeActiveFile()
		if d.err != nil {
			return d.err
		}
		if err := d.syncDirs(); !errors.Is(err, fs.ErrNotExist) { // the first segment creates the directory
			return err
		}
		return nil
	})
}

// syncDirs syncs the directory and its parent, which makes the segments' names durable.
func (d *diskWriter) syncDirs() error {
	return errors.Join(datadir.SyncDir(d.ring.cfg.Dir), datadir.SyncDir(filepath.Dir(d.ring.cfg.Dir)))
}

// runInWriter runs f in the writer goroutine, and waits for its result until ctx is done.
func (d *diskWriter) runInWriter(ctx context.Context, f func() error) error {
	result := make(chan error, 1)
	select {
	case d.requests <- func() { result <- f() }:
	case <-d.done:
		return ErrClosed
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// run is the main loop of the writer goroutine.
func (d *diskWriter) run() {
	defer close(d.done)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		select {
		case <-d.wakeup:
			d.ring.mu.Lock()
			enough := d.pendingBytes >= maxChunkBytes || len(d.pathsToRemove) > 0
			d.ring.mu.Unlock()
			if !enough {
				timer.Reset(writeDelay)
				continue
			}
			d.writePending(false)
		case <-timer.C:
			d.writePending(false)
		case f := <-d.requests:
			f()
		case <-d.stopping:
			d.writePending(true)
			d.closeActiveFile()
			return
		}
		if remaining := time.Until(d.retryAt); remaining > 0 {
			timer.Reset(remaining)
		}
	}
}

// writePending writes all pending events, block by block. See nextBlock for includeEmpty. After a
// failure it sets d.err, and writes nothing until d.retryAt.
func (d *diskWriter) writePending(includeEmpty bool) {
	d.removeDiscarded()
	if time.Now().Before(d.retryAt) {
		return
	}
	d.err = nil
	for {
		b, ok := d.nextBlock(includeEmpty)
		if !ok {
			return
		}
		if err := d.writeBlock(b); err != nil {
			d.handleWriteError(err)
			return
		}
	}
}

// removeDiscarded deletes the files of discarded segments, and closes out if its segment was
// discarded.
func (d *diskWriter) removeDiscarded() {
	d.ring.mu.Lock()
	trash, epoch := d.pathsToRemove, d.epoch
	d.pathsToRemove = nil
	d.ring.mu.Unlock()
	if epoch != d.outEpoch {
		d.closeActiveFile()
		d.outEpoch = epoch
	}
	for _, path := range trash {
		if err := d.ring.cfg.files.remove(path); err != nil && !os.IsNotExist(err) {
			d.ring.cfg.Logger.Warn("failed to remove event segment", slog.Any("err", err))
		}
	}
}

func (d *diskWriter) closeActiveFile() {
	if d.out != nil {
		// A failure needs no recovery here. A reader detects any lost data, which is then fetched
		// from another master.
		d.err = cmp.Or(d.err, d.out.Sync(), d.out.Close())
		d.out = nil
	}
}

// pendingBlock is the part of a chunk that is written as the next block.
type pendingBlock struct {
	chunk              *chunk
	from, to           uint64
	records            []byte
	events             int
	chunkBytesWritten  int // how many of the chunk's bytes are on disk once this block is written
	chunkEventsWritten int // how many of the chunk's events are on disk once this block is written
	epoch              int
}

// nextBlock returns the next block to write, if any. If includeEmpty is set, it also returns a
// block that only covers entries without events.
func (d *diskWriter) nextBlock(includeEmpty bool) (pendingBlock, bool) {
	d.ring.mu.Lock()
	defer d.ring.mu.Unlock()
	if d.epoch != d.outEpoch {
		// The segments were discarded. discardSegments has signalled d.wakeup, so the writer will
		// try again.
		return pendingBlock{}, false
	}
	for _, c := range d.ring.chunks {
		if c.to <= d.writtenIndex {
			continue
		}
		p := pendingBlock{chunk: c, from: d.writtenIndex + 1, to: c.to, records: c.data, events: c.events, chunkBytesWritten: len(c.data), chunkEventsWritten: c.events, epoch: d.epoch}
		if c == d.lastChunk {
			p.records = c.data[d.lastChunkBytes:]
			p.events = c.events - d.lastChunkEvents
		}
		if len(p.records) == 0 && !includeEmpty {
			continue
		}
		return p, true
	}
	d.pendingBytes = 0
	return pendingBlock{}, false
}

// writeBlock writes a block and makes it visible to readers.
func (d *diskWriter) writeBlock(p pendingBlock) error {
	seg, err := d.segmentFor(p.from)
	if err != nil {
		return err // a file without a block is dropped by the next load
	}
	k := format.Block{Count: uint32(p.events), From: p.from, To: p.to, Body: p.records}
	d.buf = k.Append(d.buf[:0])
	if _, err := d.out.Write(d.buf); err != nil {
		return err
	}
	if cap(d.buf) > 4*maxChunkBytes {
		d.buf = nil
	}
	d.ring.mu.Lock()
	defer d.ring.mu.Unlock()
	if d.epoch != p.epoch {
		return nil // the segments were discarded during the write
	}
	if len(d.segments) == 0 || d.segments[len(d.segments)-1] != seg {
		d.segments = append(d.segments, seg)
	}
	seg.index = addToIndex(seg.index, p.from, seg.size)
	seg.size += k.Size()
	seg.to, d.writtenIndex = p.to, p.to
	d.lastChunk = p.chunk
	d.lastChunkBytes = p.chunkBytesWritten
	d.lastChunkEvents = p.chunkEventsWritten
	d.pendingBytes = max(d.pendingBytes-len(p.records), 0)
	d.enforceSizeLimit()
	return nil
}

// segmentFor returns the segment for a block that starts at entry from, creating one if necessary,
// and opens its file as d.out.
func (d *diskWriter) segmentFor(from uint64) (*segment, error) {
	cfg := &d.ring.cfg
	d.ring.mu.Lock()
	var newest *segment
	if n := len(d.segments); n > 0 {
		newest = d.segments[n-1]
	}
	d.ring.mu.Unlock()
	if newest != nil && newest.size < cfg.SegmentBytes {
		if d.out != nil {
			return newest, nil
		}
		out, err := cfg.files.open(newest.path)
		if err != nil {
			return nil, err
		}
		d.out = out
		_, err = out.Seek(newest.size, io.SeekStart)
		return newest, errors.Join(err, out.Truncate(newest.size)) // a write may have failed halfway
	}
	d.closeActiveFile()
	path := segmentPath(cfg.Dir, from)
	out, err := cfg.files.open(path)
	if err != nil {
		return nil, err
	}
	d.out = out
	head := Format.AppendHeader(nil, format.Header{Owner: cfg.Owner, From: from})
	if err := out.Truncate(0); err != nil {
		return nil, err
	}
	_, err = out.Write(head)
	return &segment{path: path, from: from, to: from - 1, firstBlockAt: int64(len(head)), size: int64(len(head))}, err
}

// totalBytes returns the size of all segments. The caller must hold Ring.mu.
func (d *diskWriter) totalBytes() (sum int64) {
	for _, seg := range d.segments {
		sum += seg.size
	}
	return sum
}

// enforceSizeLimit drops the oldest segments until the rest fit into Config.DiskBytes. It keeps the
// newest segment. The caller must hold Ring.mu.
func (d *diskWriter) enforceSizeLimit() {
	sum, n := d.totalBytes(), 0
	for ; sum > d.ring.cfg.DiskBytes && n < len(d.segments)-1; n++ {
		sum -= d.segments[n].size
	}
	d.dropOldest(n)
}

// dropOldest drops the oldest n segments, and schedules their files for removal. The caller must
// hold Ring.mu.
func (d *diskWriter) dropOldest(n int) {
	for _, seg := range d.segments[:n] {
		d.pathsToRemove = append(d.pathsToRemove, seg.path)
	}
	d.segments = slices.Delete(d.segments, 0, n)
}

// handleWriteError logs a disk error and suspends writes for retryDelay. The segments stay valid as
// long as memory holds all events after them.
func (d *diskWriter) handleWriteError(err error) {
	d.ring.cfg.Logger.Warn("failed to write events; keeping them in memory only", slog.String("dir", d.ring.cfg.Dir), slog.Any("err", err))
	d.retryAt = time.Now().Add(retryDelay)
	d.err = err
	d.closeActiveFile()
}
