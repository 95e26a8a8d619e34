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

// ErrInUse is that a file keeps bytes which the table no longer needs, because something still reads them.
var ErrInUse = errors.New("a backup, a transfer or another reader still uses an older state")

// Sweep punches holes into the files of a snapshot, wherever no piece is. That frees their space and erases
// their contents, and needs no room. It belongs to the goroutine that writes the snapshot.
type Sweep struct {
	pieces   iter.Seq[io.ReaderAt]
	segments map[*segment]bool
}

// NewSweep notes the files of a snapshot's pieces. Call it before the snapshot is written, which may move the
// pieces out of a file that newer ones share. Close it afterwards.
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

// Run punches the holes. The snapshot must be durable, and no older one may be open. linked says whether the
// snapshot has links to the files. A file with any further name is left alone, and so is one whose file system has
// no holes. With evacuate, the next snapshot moves the pieces out of such a file.
//
// It returns nil if the files have nothing left but the snapshot's pieces.
func (w *Sweep) Run(linked, evacuate bool) (err error) {
	runtime.GC() // it finds out which pieces are gone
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

// Close lets go of the files.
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
		return nil // the file is about to go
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

// liveRanges returns the ranges of all pieces in the file. If it is full, later pieces can only be joined from these.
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

// punchHoles makes the holes that the file does not have yet.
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

// unusedRanges returns the ranges of a file that no span covers, in order.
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
