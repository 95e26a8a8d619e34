package spill

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"runtime"
	"slices"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// ErrInUse reports that obsolete data could not be erased from a segment file, because a reader
// still uses the data or the file is still being appended to.
var ErrInUse = errors.New("a backup, a transfer or another reader still uses an older state")

// Sweep punches holes into the unused ranges of a snapshot's segments. This frees and erases those
// ranges, and needs no extra disk space. Only the snapshot goroutine may use a Sweep.
type Sweep struct {
	pieces   iter.Seq[io.ReaderAt]
	segments map[*segment]bool
}

// NewSweep returns a Sweep for the segment files that hold pieces, which are the spilled byte
// strings of a snapshot. Call it before writing the snapshot. Writing may move the snapshot's data
// out of a segment that newer data keeps alive, and the Sweep must still cover that segment. The
// caller must call Close.
func NewSweep(pieces iter.Seq[io.ReaderAt]) *Sweep {
	w := &Sweep{pieces: pieces, segments: map[*segment]bool{}}
	for s := range w.snapshotRanges() {
		s.acquire()
		w.segments[s] = true
	}
	return w
}

func (w *Sweep) snapshotRanges() map[*segment][]byteRange {
	ranges := map[*segment][]byteRange{}
	for p := range w.pieces {
		for _, e := range p.(*piece).extents {
			ranges[e.segment] = append(ranges[e.segment], e.byteRange)
		}
	}
	return ranges
}

// Run punches holes into the unused ranges of the segment files. It returns nil if the files then
// contain only the snapshot's data.
//
// The snapshot must be durable, and no older snapshot may be open. Set linked if the snapshot's
// directory has hard links to the files.
//
// Run skips a file that has additional hard links, or whose file system does not support holes. If
// evacuate is set, the next snapshot moves the data out of such a file, so that the file can be
// deleted.
func (w *Sweep) Run(linked, evacuate bool) (err error) {
	// Collect garbage first, so that byte strings that are no longer reachable do not count as in
	// use.
	runtime.GC()
	needed := w.snapshotRanges()
	for s := range w.segments {
		maxLinks := 1
		if linked && len(needed[s]) > 0 {
			maxLinks++
		}
		err = cmp.Or(s.sweep(needed[s], maxLinks, evacuate), err)
	}
	runtime.KeepAlive(w)
	return err
}

// Close releases the segments.
func (w *Sweep) Close() {
	for s := range w.segments {
		s.release(0)
	}
	w.segments = nil
}

func (s *segment) sweep(needed []byteRange, maxLinks int, evacuate bool) error {
	used, sealed := s.liveRanges()
	if !sealed {
		return ErrInUse
	}
	if len(used) == 0 {
		return nil // the segment is about to be deleted
	}
	holes := unusedRanges(used, s.length)
	if err := s.punchHoles(holes, maxLinks); err != nil {
		s.needsEvacuation = s.needsEvacuation || evacuate
		return fmt.Errorf("punch holes into %s: %w", s.file.Name(), err)
	}
	if !slices.Equal(holes, unusedRanges(needed, s.length)) {
		return ErrInUse
	}
	return nil
}

// liveRanges returns the byte ranges of the segment that are still in use, and whether the segment
// is sealed (gets no more appends). If it is sealed, no byte outside these ranges can come into use
// again.
func (s *segment) liveRanges() (used []byteRange, sealed bool) {
	pieces := map[*piece]bool{}
	s.mu.Lock()
	for _, p := range s.pieces {
		pieces[p.Value()] = true
	}
	sealed = s.sealed
	s.mu.Unlock()
	delete(pieces, nil)
	for p := range pieces {
		p.forEachExtent(byteRange{0, math.MaxInt64}, func(e extent) {
			if e.segment == s {
				used = append(used, e.byteRange)
			}
		})
	}
	return used, sealed
}

// punchHoles deallocates the given ranges, except those that already are holes.
func (s *segment) punchHoles(holes []byteRange, maxLinks int) error {
	if slices.Equal(holes, s.punchedHoles) {
		return nil
	}
	spool, ok := s.file.(*datadir.Spool)
	if !ok {
		return errors.ErrUnsupported
	}
	err := spool.PunchHoles(maxLinks, func(yield func(at, size int64) bool) {
		for _, h := range holes {
			if _, made := slices.BinarySearchFunc(s.punchedHoles, h, compareRanges); !made && !yield(h.offset, h.size) {
				return
			}
		}
	})
	if err == nil {
		s.punchedHoles = holes
	}
	return err
}

// unusedRanges returns the parts of a file that the given ranges do not cover, in order.
func unusedRanges(ranges []byteRange, size int64) (list []byteRange) {
	slices.SortFunc(ranges, compareRanges)
	at := int64(0)
	for _, s := range append(ranges, byteRange{offset: size}) {
		if s.offset > at {
			list = append(list, byteRange{at, s.offset - at})
		}
		at = max(at, s.end())
	}
	return list
}

func compareRanges(a, b byteRange) int {
	return cmp.Or(cmp.Compare(a.offset, b.offset), cmp.Compare(a.size, b.size))
}
