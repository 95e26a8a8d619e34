package spill

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"
)

// ErrLost is that a file could not be synced. What was written to it may be lost, though it can be read
// for now, and another sync would not say so.
var ErrLost = errors.New("what was written may be lost")

// segment is one file. Each piece in it holds it, and so do a Store, Links or Files that use it.
type segment struct {
	file file
	log  *slog.Logger
	size int64 // only its Store looks at it, until the segment is full

	mu      sync.Mutex
	holders int
	used    int64 // bytes of the pieces that somebody refers to
	full    bool  // it does not grow any more
	synced  int64 // what is before it is on disk
	broken  error // ErrLost
}

// file is a datadir.Spool, or a file that others own.
type file interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Name() string
	Sync() error
}

// hold keeps the file open until release, for a piece of so many bytes or for another user.
func (s *segment) hold(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holders++
	s.used += bytes
}

// release closes the file with its last holder.
func (s *segment) release(bytes int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= bytes
	if s.holders--; s.holders > 0 {
		return
	}
	if err := s.file.Close(); err != nil {
		s.log.Warn("file of waiting tasks not removed", slog.Any("err", err))
	}
}

// fill marks the segment as one that does not grow any more.
func (s *segment) fill() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.full = true
}

// sparse reports whether little of the file is still needed.
func (s *segment) sparse() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.full && s.used < s.size/sparseShare
}

// sync makes what is before end durable. Its callers come one after the other; Store.Keep does not
// wait for it.
func (s *segment) sync(end int64) error {
	s.mu.Lock()
	synced, err := s.synced, s.broken
	s.mu.Unlock()
	if err != nil || end <= synced {
		return err
	}
	if err = s.file.Sync(); err != nil {
		err = fmt.Errorf("%w: %w", ErrLost, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.synced, s.broken = end, err
	return err
}
