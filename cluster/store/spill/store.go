package spill

import (
	"io"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

const (
	// segmentBytes is how large a file gets. It is removed when nothing in it is needed.
	segmentBytes = 64 << 20
	// sparseShare: a snapshot moves the pieces of files of which less than this part is needed.
	// Otherwise a few tasks that stay for long would keep the files of all that came with them.
	sparseShare = 4
	// leastUsed: it also moves the pieces of files with fewer bytes in use. Each compaction ends the files that
	// are being filled, and each file takes a descriptor.
	leastUsed = 1 << 20
	// retryAfter is the pause after a failure; meanwhile payloads stay in memory.
	retryAfter = 10 * time.Second
)

// Store keeps pieces in files that begin with datadir.SpoolPrefix. A Store needs no Close: each
// file goes when it holds nothing any more, and at the latest when the directory is opened again.
type Store struct {
	// Spool makes an empty file.
	Spool func() (*datadir.Spool, error)
	// Space measures the disk, of which the store leaves the reserve alone. nil: there is always room.
	Space func() datadir.Space
	Log   *slog.Logger

	offered atomic.Int64
	paced   int64 // offered at the last Delay

	mu       sync.Mutex
	open     *segment
	failedAt time.Time
}

// Offered returns how many bytes Keep was given, whether it could write them or not.
func (s *Store) Offered() int64 { return s.offered.Load() }

func (s *Store) space() datadir.Space {
	if s.Space == nil {
		return datadir.Space{Free: math.MaxInt64}
	}
	return s.Space()
}

// Keep writes b to disk and returns where it can be read for as long as somebody refers to that;
// nil: it could not be written.
func (s *Store) Keep(b []byte) io.ReaderAt {
	s.offered.Add(int64(len(b)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.space().AboveReserve() < int64(len(b)) || time.Since(s.failedAt) < retryAfter {
		return nil
	}
	if s.open != nil && s.open.length+int64(len(b)) > segmentBytes {
		s.seal()
	}
	if s.open == nil {
		file, err := s.Spool()
		if err != nil {
			return s.failed(err)
		}
		s.open = &segment{file: file, log: s.Log, holders: 1}
	}
	if _, err := s.open.file.WriteAt(b, s.open.length); err != nil {
		s.open.length += int64(len(b)) // so that a Sweep erases what was written of it
		return s.failed(err)
	}
	p := newPiece(extent{s.open, span{s.open.length, int64(len(b))}})
	s.open.length += int64(len(b))
	return p
}

// Gather moves a piece out of the files that should go, into the store's file. It leaves room for the tasks that
// change meanwhile.
func (s *Store) Gather(r io.ReaderAt) {
	if p, ok := r.(*piece); ok {
		p.move(s, func(from *segment) bool {
			return from.sparse() && s.space().AboveReserve() > 2*segmentBytes || from.evacuate && s.space().AboveWatermark() > segmentBytes
		})
	}
}

// Seal ends the file that is being filled, so that it goes with its last piece.
func (s *Store) Seal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.seal()
}

func (s *Store) seal() {
	if s.open != nil {
		s.open.fill()
		s.open.release(0)
		s.open = nil
	}
}

func (s *Store) failed(err error) io.ReaderAt {
	s.Log.Warn("tasks stay in memory, not on disk", slog.Any("err", err))
	s.failedAt = time.Now()
	return nil
}
