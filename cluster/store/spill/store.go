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
	// maxSegmentBytes is how large a file gets. It is removed when nothing in it is needed.
	maxSegmentBytes = 64 << 20
	// sparseDivisor: a snapshot moves the pieces of files of which less than this part is needed.
	// Otherwise a few tasks that stay for long would keep the files of all that came with them.
	sparseDivisor = 4
	// minLiveBytes: it also moves the pieces of files with fewer bytes in use. Each compaction ends the files that
	// are being filled, and each file takes a descriptor.
	minLiveBytes = 1 << 20
	// writeFailureBackoff is the pause after a failure; meanwhile payloads stay in memory.
	writeFailureBackoff = 10 * time.Second
)

// Store keeps pieces in files that begin with datadir.SpoolPrefix. A Store needs no Close: each
// file goes when it holds nothing any more, and at the latest when the directory is opened again.
type Store struct {
	// Spool makes an empty file.
	Spool func() (*datadir.Spool, error)
	// Space measures the disk, of which the store leaves the reserve alone. nil: there is always room.
	Space func() datadir.Space
	Log   *slog.Logger

	offeredBytes atomic.Int64
	pacedBytes   int64 // offered at the last Delay

	mu          sync.Mutex
	active      *segment
	lastFailure time.Time
}

// Offered returns how many bytes Keep was given, whether it could write them or not.
func (s *Store) Offered() int64 { return s.offeredBytes.Load() }

func (s *Store) diskSpace() datadir.Space {
	if s.Space == nil {
		return datadir.Space{Free: math.MaxInt64}
	}
	return s.Space()
}

// Keep writes b to disk and returns where it can be read for as long as somebody refers to that;
// nil: it could not be written.
func (s *Store) Keep(b []byte) io.ReaderAt {
	s.offeredBytes.Add(int64(len(b)))
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.diskSpace().AboveReserve() < int64(len(b)) || time.Since(s.lastFailure) < writeFailureBackoff {
		return nil
	}
	if s.active != nil && s.active.length+int64(len(b)) > maxSegmentBytes {
		s.sealLocked()
	}
	if s.active == nil {
		file, err := s.Spool()
		if err != nil {
			return s.recordFailure(err)
		}
		s.active = &segment{file: file, log: s.Log, refCount: 1}
	}
	if _, err := s.active.file.WriteAt(b, s.active.length); err != nil {
		s.active.length += int64(len(b)) // so that a Sweep erases what was written of it
		return s.recordFailure(err)
	}
	p := newPiece(extent{s.active, byteRange{s.active.length, int64(len(b))}})
	s.active.length += int64(len(b))
	return p
}

// Gather moves a piece out of the files that should go, into the store's file. It leaves room for the tasks that
// change meanwhile.
func (s *Store) Gather(r io.ReaderAt) {
	if p, ok := r.(*piece); ok {
		p.relocate(s, func(from *segment) bool {
			return from.isSparse() && s.diskSpace().AboveReserve() > 2*maxSegmentBytes || from.needsEvacuation && s.diskSpace().AboveWatermark() > maxSegmentBytes
		})
	}
}

// Seal ends the file that is being filled, so that it goes with its last piece.
func (s *Store) Seal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sealLocked()
}

func (s *Store) sealLocked() {
	if s.active != nil {
		s.active.markSealed()
		s.active.release(0)
		s.active = nil
	}
}

func (s *Store) recordFailure(err error) io.ReaderAt {
	s.Log.Warn("tasks stay in memory, not on disk", slog.Any("err", err))
	s.lastFailure = time.Now()
	return nil
}
