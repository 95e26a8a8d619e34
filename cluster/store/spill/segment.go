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

// ErrLost reports a failed fsync. The data may still be readable from the page cache, but it may
// not be on disk, and a second fsync would not report the loss.
var ErrLost = errors.New("written data may be lost")

// segment is a reference-counted spill file. Each extent holds a reference, as does each Store,
// Links, Files or Sweep that uses the segment.
type segment struct {
	file   segmentFile
	log    *slog.Logger
	length int64 // accessed only by its Store until the segment is sealed

	// Only the snapshot goroutine accesses these fields.
	punchedHoles    []byteRange // ranges that a Sweep has deallocated
	needsEvacuation bool        // holds deleted data that hole punching could not erase

	mu sync.Mutex
	// pieces weakly refers to each spilled byte string that has or had data in this file.
	pieces       []weak.Pointer[piece]
	refCount     int
	liveBytes    int64 // the bytes in use; a shared range counts once for each user
	sealed       bool  // no more appends
	syncedOffset int64 // bytes below this offset are durable
	syncErr      error // wraps ErrLost; permanent once set
}

// segmentFile is a datadir.Spool, or a file that belongs to a snapshot.
type segmentFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	Sync() error
}

// acquire adds a reference. The caller must drop it with release(0).
func (s *segment) acquire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refCount++
}

// acquireForPiece adds a reference on behalf of p, which uses the given number of the segment's
// bytes. The caller must later release the same number of bytes.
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

// release drops a reference, and closes the file if it was the last one.
func (s *segment) release(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.liveBytes -= bytes
	s.refCount--
	if s.refCount > 0 {
		return
	}
	if err := s.file.Close(); err != nil {
		s.log.Warn("failed to remove spill file", slog.Any("err", err))
	}
}

// markSealed records that the segment gets no more appends.
func (s *segment) markSealed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sealed = true
}

// isSparse reports whether the segment is sealed and has little live data.
func (s *segment) isSparse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sealed && s.liveBytes < max(s.length/sparseDivisor, minLiveBytes)
}

// sync makes the bytes below end durable. Calls must not overlap. It releases the lock during the
// fsync, so it does not block Store.Keep.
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
