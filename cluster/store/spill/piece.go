package spill

import (
	"io"
	"runtime"
	"slices"
	"sync"
)

// piece is an immutable byte string on disk, as returned by Store.Keep, Join and Files.Open. It
// keeps its segments open until it is garbage collected.
type piece struct{ *pieceLocation }

// pieceLocation lists the byte ranges of segment files that hold a piece (a spilled byte string).
// It is a separate object because the cleanup function that runs after the piece is garbage
// collected needs the ranges, but must not refer to the piece.
type pieceLocation struct {
	mu      sync.RWMutex // read-locked during reads
	extents []extent     // the data is the concatenation of these ranges
}

// extent is a byte range of a segment file. Several pieces (spilled byte strings) may share it.
type extent struct {
	*segment
	byteRange
}

type byteRange struct{ offset, size int64 }

func (r byteRange) end() int64 { return r.offset + r.size }

func newPiece(extents ...extent) *piece {
	p := &piece{new(pieceLocation)}
	runtime.AddCleanup(p, func(p *pieceLocation) { releaseExtents(p.extents) }, p.pieceLocation)
	p.add(extents...)
	return p
}

// add appends extents. The caller must keep their segments open during the call.
func (p *piece) add(extents ...extent) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range extents {
		p.addLocked(e)
	}
}

func (p *piece) addLocked(e extent) {
	e.acquireForPiece(p, e.size)
	if i := len(p.extents) - 1; i >= 0 && p.extents[i].segment == e.segment && p.extents[i].end() == e.offset {
		p.extents[i].size += e.size
		e.release(0)
	} else {
		p.extents = append(p.extents, e)
	}
}

func releaseExtents(extents []extent) {
	for _, e := range extents {
		e.release(e.size)
	}
}

// Join returns a spilled byte string that is the concatenation of sections of others, which must
// come from this package. It shares their bytes on disk, and writes nothing.
func Join(sections []*io.SectionReader) io.ReaderAt {
	p := newPiece()
	for _, s := range sections {
		from, offset, size := s.Outer()
		from.(*piece).forEachExtent(byteRange{offset, size}, func(e extent) { p.add(e) })
	}
	return p
}

// forEachExtent calls f for each byte range on disk that holds a part of the range s of p's data.
// It holds a read lock, so the data cannot move to other segments during the call.
func (p *piece) forEachExtent(s byteRange, f func(extent)) {
	p.mu.RLock()
	defer p.mu.RUnlock()
	for _, e := range p.extents {
		if from, to := max(s.offset, 0), min(s.end(), e.size); from < to {
			f(extent{e.segment, byteRange{e.offset + from, to - from}})
		}
		s.offset -= e.size
		if s.end() <= 0 {
			break
		}
	}
	runtime.KeepAlive(p) // prevents the cleanup from closing the segments
}

// ReadAt implements io.ReaderAt.
func (p *piece) ReadAt(b []byte, offset int64) (n int, err error) {
	p.forEachExtent(byteRange{offset, int64(len(b))}, func(e extent) {
		if err == nil {
			var got int
			got, err = e.file.ReadAt(b[n:][:e.size], e.offset)
			n += got
		}
	})
	if err == nil && n < len(b) {
		err = io.EOF
	}
	return n, err
}

// relocate moves p's data out of the segments for which from returns true, so that they can be
// deleted. It copies the data to the active segment of the store to, and changes nothing if the
// copy fails. Only one goroutine calls relocate, so that goroutine may read p.extents without the
// lock.
func (p *piece) relocate(to *Store, from func(*segment) bool) {
	var b []byte
	var moved []int
	for i, e := range p.extents {
		if !from(e.segment) {
			continue
		}
		at := len(b)
		b, moved = append(b, make([]byte, e.size)...), append(moved, i)
		if _, err := e.file.ReadAt(b[at:], e.offset); err != nil {
			return // leave the data in place; its next reader gets the error
		}
	}
	if len(b) == 0 {
		return
	}
	copied, ok := to.Keep(b).(*piece)
	if !ok {
		return
	}
	p.mu.Lock()
	old, next := p.extents, copied.extents[0]
	p.extents = nil
	for i, e := range old {
		if slices.Contains(moved, i) {
			e.segment, e.offset = next.segment, next.offset
			next.offset += e.size
		}
		p.addLocked(e)
	}
	p.mu.Unlock()
	releaseExtents(old)
	runtime.KeepAlive(copied)
	runtime.KeepAlive(p)
}
