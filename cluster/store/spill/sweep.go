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

// ErrInUse reports that a segment keeps obsolete data, because a reader still uses it or the
// segment is not sealed.
var ErrInUse = errors.New("a backup, a transfer or another reader still uses an older state")

// Sweep punches holes into the unused ranges of a snapshot's segments. This frees and erases those
// ranges, and needs no extra disk space. Only the snapshot goroutine may use a Sweep.
type Sweep struct {
	pieces   iter.Seq[io.ReaderAt]
	segments map[*segment]bool
}

// NewSweep acquires the segments of a snapshot's pieces. Call it before writing the snapshot, which
// may relocate pieces out of a segment that newer pieces share. The caller must call Close.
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

// Run punches the holes. The snapshot must be durable, and no older snapshot may be open. Set
// linked if the snapshot has hard links to the segments.
//
// Run skips a segment that has additional hard links, or whose file system does not support holes.
// If evacuate is set, the next snapshot relocates the pieces of such a segment.
//
// Run returns nil if the segments contain only the snapshot's pieces.
func (w *Sweep) Run(linked, evacuate bool) (err error) {
	runtime.GC() // clears the weak pointers to unreachable pieces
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

// liveRanges returns the ranges that reachable pieces use. If the segment is sealed, later pieces
// can use only parts of these ranges.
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
