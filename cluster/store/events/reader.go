package events

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"slices"

	format "github.com/taskraft/taskraft/cluster/store/segment"
)

// recordPage holds consecutive records. Its to field is the index of the last log entry that it
// covers, which may have had no record.
type recordPage struct {
	records []byte // valid until the next read
	to      uint64
}

// pageReader reads a ring's records sequentially, one page at a time.
type pageReader struct {
	ring      *Ring
	nextIndex uint64 // the next entry to read

	chunk       *chunk // the chunk of the last read from memory
	chunkOffset int

	segment    *segment // the segment of the last read from disk
	file       *os.File
	fileOffset int64
	block      format.Block
}

// read blocks until the next page is available, and returns it. It fails with a *CompactedError,
// ErrClosed, the context's error or a read error.
func (x *pageReader) read(ctx context.Context) (recordPage, error) {
	for {
		p, wait, err := x.tryRead()
		if err != nil {
			return recordPage{}, err
		}
		if wait == nil {
			return p, nil
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return recordPage{}, ctx.Err()
		}
	}
}

// closedChan is always closed, so a reader that waits on it retries immediately.
var closedChan = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// tryRead returns the next page, or else a channel to wait on before trying again.
func (x *pageReader) tryRead() (recordPage, <-chan struct{}, error) {
	r := x.ring
	r.mu.Lock()
	switch oldest := r.oldestIndex(); {
	case r.closed:
		r.mu.Unlock()
		return recordPage{}, nil, ErrClosed
	case x.nextIndex < oldest:
		r.mu.Unlock()
		r.compactedReads.Add(1)
		return recordPage{}, nil, &CompactedError{Oldest: oldest}
	case x.nextIndex > r.lastIndex:
		defer r.mu.Unlock()
		return recordPage{}, r.publishedChan(), nil
	case x.nextIndex >= r.chunks[0].from:
		c := r.findChunk(x.nextIndex)
		p := recordPage{c.data, c.to}
		r.mu.Unlock()
		return x.readFromMemory(c, p), nil, nil
	}
	seg, size := r.disk.findSegment(x.nextIndex), int64(0)
	offsets := seg.index
	size = seg.size
	r.mu.Unlock()
	p, err := x.readFromDisk(seg, offsets, size)
	if err == nil {
		return p, nil, nil
	}
	x.closeFile()
	return recordPage{}, closedChan, r.handleReadError(seg, err)
}

// readFromMemory returns the records of chunk c that the reader has not seen yet, and advances the
// reader past them. p holds all records of c.
func (x *pageReader) readFromMemory(c *chunk, p recordPage) recordPage {
	if x.chunk != c {
		x.chunk, x.chunkOffset = c, offsetOfEntry(p.records, x.nextIndex)
	}
	p.records = p.records[x.chunkOffset:]
	x.chunkOffset += len(p.records)
	x.nextIndex = p.to + 1
	x.closeFile()
	return p
}

// readFromDisk reads the block that holds the next entry.
func (x *pageReader) readFromDisk(seg *segment, offsets []blockOffset, size int64) (recordPage, error) {
	x.chunk = nil
	if x.segment != seg {
		x.closeFile()
		f, err := os.Open(seg.path)
		if err != nil {
			return recordPage{}, err
		}
		x.segment = seg
		x.file = f
		x.fileOffset = 0
	}
	if x.fileOffset == 0 {
		if offsets == nil {
			var err error
			if offsets, err = x.buildIndex(seg, size); err != nil {
				return recordPage{}, err
			}
		}
		x.fileOffset = seekOffset(offsets, x.nextIndex)
	}
	for {
		k := &x.block
		if err := k.Read(x.file, x.fileOffset, size); err != nil {
			return recordPage{}, err
		}
		x.fileOffset += k.Size()
		if k.To < x.nextIndex {
			continue
		}
		if k.From > x.nextIndex {
			return recordPage{}, format.ErrDamaged
		}
		p := recordPage{k.Body[offsetOfEntry(k.Body, x.nextIndex):], k.To}
		x.nextIndex = k.To + 1
		return p, nil
	}
}

// buildIndex scans a segment for the offsets of its blocks, and caches them. It returns
// format.ErrDamaged if the blocks do not match the segment's recorded range and size.
func (x *pageReader) buildIndex(seg *segment, size int64) ([]blockOffset, error) {
	to, end, offsets, err := seg.scan(x.file, size)
	if err != nil {
		return nil, err
	}
	x.ring.mu.Lock()
	defer x.ring.mu.Unlock()
	if to != seg.to || end != size {
		return nil, format.ErrDamaged
	}
	seg.index = offsets
	return offsets, nil
}

func (x *pageReader) closeFile() {
	if x.file != nil {
		_ = x.file.Close() // the file was only read
		x.segment, x.file = nil, nil
	}
}

// findSegment returns the segment that covers an entry. The entry must be neither older than the
// ring nor in memory. The caller must hold Ring.mu.
func (d *diskWriter) findSegment(index uint64) *segment {
	for _, seg := range d.segments {
		if index <= seg.to {
			return seg
		}
	}
	panic("the segments end before memory begins")
}

// handleReadError handles a failure to read a segment, and returns nil if the reader should retry.
// A corrupt or missing segment is dropped together with all older segments, so that they are
// fetched again. Other errors may be transient, and are returned.
func (r *Ring) handleReadError(seg *segment, err error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := &r.disk
	switch i := slices.Index(d.segments, seg); {
	case i < 0, seg.replacing:
		return nil
	case !errors.Is(err, format.ErrDamaged) && !errors.Is(err, fs.ErrNotExist):
		return err
	case i == len(d.segments)-1:
		d.discardSegments()
	default:
		d.dropOldest(i + 1)
		d.discardCount++
	}
	r.cfg.OnCorruption("events", err)
	r.cfg.Logger.Warn("dropped corrupt event segment and all older segments", slog.String("segment", seg.path), slog.Any("err", err))
	return nil
}
