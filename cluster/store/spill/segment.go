package spill

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"weak"
)

// ErrLost is that a file could not be synced. What was written to it may be lost, though it can be read
// for now, and another sync would not say so.
var ErrLost = errors.New("what was written may be lost")

// segment is one file. Each extent in it holds it, and so do a Store, Links, Files or Sweep that use it.
type segment struct {
	file   segmentFile
	log    *slog.Logger
	length int64 // only its Store looks at it, until the segment is full

	// Only the goroutine that writes snapshots looks at these.
	punchedHoles    []byteRange // that a Sweep has made
	needsEvacuation bool        // it has bytes that must be erased, and a Sweep could not

	mu           sync.Mutex
	pieces       []weak.Pointer[piece] // that have or had extents in it
	refCount     int
	liveBytes    int64 // bytes of the pieces that somebody refers to
	sealed       bool  // it does not grow any more
	syncedOffset int64 // what is before it is on disk
	syncErr      error // ErrLost
}

// segmentFile is a datadir.Spool, or a file that others own.
type segmentFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	Sync() error
}

// acquire keeps the file open until release(0).
func (s *segment) acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refCount++
}

// acquireForPiece keeps the file open for so many bytes of a piece, until they are released.
func (s *segment) acquireForPiece(p *piece, bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refCount++
	s.liveBytes += bytes
	if len(s.pieces) == cap(s.pieces) {
		s.pieces = slices.DeleteFunc(s.pieces, func(p weak.Pointer[piece]) bool { return p.Value() == nil })
		s.pieces = slices.Grow(s.pieces, len(s.pieces)/2)
	}
	if w := weak.Make(p); len(s.pieces) == 0 || s.pieces[len(s.pieces)-1] != w {
		s.pieces = append(s.pieces, w)
	}
}

// release closes the file with its last holder.
func (s *segment) release(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.liveBytes -= bytes
	if s.refCount--; s.refCount > 0 {
		return
	}
	if err := s.file.Close(); err != nil {
		s.log.Warn("file of waiting tasks not removed", slog.Any("err", err))
	}
}

// markSealed marks the segment as one that does not grow any more.
func (s *segment) markSealed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sealed = true
}

// isSparse reports whether little of the file is still needed.
func (s *segment) isSparse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sealed && s.liveBytes < max(s.length/sparseDivisor, minLiveBytes)
}

// sync makes what is before end durable. Its callers come one after the other; Store.Keep does not
// wait for it.
func (s *segment) sync(end int64) error {
	s.mu.Lock()
	synced, err := s.syncedOffset, s.syncErr
	s.mu.Unlock()
	if err != nil || end <= synced {
		return err
	}
	if err = s.file.Sync(); err != nil {
		err = fmt.Errorf("%w: %w", ErrLost, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.syncedOffset, s.syncErr = end, err
	return err
}
