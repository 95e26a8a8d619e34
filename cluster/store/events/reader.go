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

// recordPage is a run of records: all there are of the entries up to and including to.
type recordPage struct {
	records []byte // valid until the reader goes on
	to      uint64
}

// pageReader reads pages one after the other.
type pageReader struct {
	ring      *Ring
	nextIndex uint64 // entry

	chunk       *chunk // in memory: where it read last
	chunkOffset int

	segment    *segment // on disk: the same
	file       *os.File
	fileOffset int64
	block      format.Block
}

// read returns the next page. It waits until there is one. Errors: *CompactedError,
// ErrClosed, and ctx's.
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

// closedChan is closed: a reader that waits for it looks again.
var closedChan = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// tryRead returns a page, or what to wait for.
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

// readFromMemory cuts off what was read before.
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

// readFromDisk reads the block with the next entry.
func (x *pageReader) readFromDisk(seg *segment, offsets []blockOffset, size int64) (recordPage, error) {
	x.chunk = nil
	if x.segment != seg {
		x.closeFile()
		f, err := os.Open(seg.path)
		if err != nil {
			return recordPage{}, err
		}
		x.segment, x.file, x.fileOffset = seg, f, 0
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

// buildIndex looks for the places of a segment's blocks. It is damaged if they are not what the
// ring believes.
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
		_ = x.file.Close() // it was only read
		x.segment, x.file = nil, nil
	}
}

// findSegment returns the segment that covers an entry; with Ring.mu held. There is one
// when the entry is not older than the ring, and not in memory.
func (d *diskWriter) findSegment(index uint64) *segment {
	for _, seg := range d.segments {
		if index <= seg.to {
			return seg
		}
	}
	panic("the segments end before memory begins")
}

// handleReadError handles the failure to read a segment, and returns nil if the reader is to look again. A damaged
// segment is given up with those before it, to be fetched again. Other errors may pass.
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
	r.cfg.Logger.Warn("segments of events dropped", slog.String("segment", seg.path), slog.Any("err", err))
	return nil
}
