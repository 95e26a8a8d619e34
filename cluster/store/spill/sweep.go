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
	pieces iter.Seq[io.ReaderAt]
	files  map[*segment]bool
}

// NewSweep notes the files of a snapshot's pieces. Call it before the snapshot is written, which may move the
// pieces out of a file that newer ones share. Close it afterwards.
func NewSweep(pieces iter.Seq[io.ReaderAt]) *Sweep {
	w := &Sweep{pieces: pieces, files: map[*segment]bool{}}
	for s := range w.needed() {
		s.hold()
		w.files[s] = true
	}
	return w
}

func (w *Sweep) needed() map[*segment][]span {
	spans := map[*segment][]span{}
	for p := range w.pieces {
		for _, e := range p.(*piece).extents {
			spans[e.segment] = append(spans[e.segment], e.span)
		}
	}
	return spans
}

// Run punches the holes. The snapshot must be durable, and no older one may be open. linked says whether the
// snapshot has links to the files. A file with any further name is left alone, and so is one whose file system has
// no holes. With evacuate, the next snapshot moves the pieces out of such a file.
//
// It returns nil if the files have nothing left but the snapshot's pieces.
func (w *Sweep) Run(linked, evacuate bool) (err error) {
	runtime.GC() // it finds out which pieces are gone
	needed := w.needed()
	for s := range w.files {
		names := 1
		if linked && len(needed[s]) > 0 {
			names++
		}
		err = cmp.Or(s.sweep(needed[s], names, evacuate), err)
	}
	runtime.KeepAlive(w)
	return err
}

// Close lets go of the files.
func (w *Sweep) Close() {
	for s := range w.files {
		s.release(0)
	}
	w.files = nil
}

func (s *segment) sweep(needed []span, names int, evacuate bool) error {
	used, full := s.inUse()
	if !full {
		return ErrInUse
	}
	if len(used) == 0 {
		return nil // the file is about to go
	}
	holes := gaps(used, s.length)
	if err := s.punch(holes, names); err != nil {
		s.evacuate = s.evacuate || evacuate
		return fmt.Errorf("punch holes into %s: %w", s.file.Name(), err)
	}
	if !slices.Equal(holes, gaps(needed, s.length)) {
		return ErrInUse
	}
	return nil
}

// inUse returns the ranges of all pieces in the file. If it is full, later pieces can only be joined from these.
func (s *segment) inUse() (used []span, full bool) {
	pieces := map[*piece]bool{}
	s.mu.Lock()
	for _, p := range s.pieces {
		pieces[p.Value()] = true
	}
	full = s.full
	s.mu.Unlock()
	delete(pieces, nil)
	for p := range pieces {
		p.visit(span{0, math.MaxInt64}, func(e extent) {
			if e.segment == s {
				used = append(used, e.span)
			}
		})
	}
	return used, full
}

// punch makes the holes that the file does not have yet.
func (s *segment) punch(holes []span, names int) error {
	if slices.Equal(holes, s.holes) {
		return nil
	}
	spool, ok := s.file.(*datadir.Spool)
	if !ok {
		return errors.ErrUnsupported
	}
	err := spool.PunchHoles(names, func(yield func(at, size int64) bool) {
		for _, h := range holes {
			if _, made := slices.BinarySearchFunc(s.holes, h, compareSpans); !made && !yield(h.at, h.size) {
				return
			}
		}
	})
	if err == nil {
		s.holes = holes
	}
	return err
}

// gaps returns the ranges of a file that no span covers, in order.
func gaps(spans []span, size int64) (list []span) {
	slices.SortFunc(spans, compareSpans)
	at := int64(0)
	for _, s := range append(spans, span{at: size}) {
		if s.at > at {
			list = append(list, span{at, s.at - at})
		}
		at = max(at, s.end())
	}
	return list
}

func compareSpans(a, b span) int { return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.size, b.size)) }
