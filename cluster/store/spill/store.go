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
	// maxSegmentBytes is the size limit of a segment. A segment exceeds it only if a single call of
	// Keep writes more than that.
	maxSegmentBytes = 64 << 20
	// sparseDivisor defines a sparse segment: less than 1/sparseDivisor of it is in use. Taking a
	// snapshot moves the remaining data out of sparse segments. Otherwise a few long-lived tasks
	// would pin whole segments.
	sparseDivisor = 4
	// minLiveBytes is the amount of data in use below which a segment counts as sparse, whatever
	// its size. That limits the number of small segments: each compaction starts a new segment, and
	// each segment uses a file descriptor.
	minLiveBytes = 1 << 20
	// writeFailureBackoff is how long payloads stay in memory after a failed write.
	writeFailureBackoff = 10 * time.Second
)

// Store spills immutable byte strings to disk, by appending them to segment files whose names begin
// with datadir.SpoolPrefix. It needs no Close. A segment that is no longer appended to is deleted
// once all readers of its data have been garbage collected. Any other is deleted when the data
// directory is next opened.
type Store struct {
	// Spool creates an empty file.
	Spool func() (*datadir.Spool, error)
	// Space reports the free disk space. The store does not write into the reserve. If Space is
	// nil, disk space is unlimited.
	Space func() datadir.Space
	Log   *slog.Logger

	offeredBytes atomic.Int64
	pacedBytes   int64 // the part of offeredBytes that Delay has already accounted for

	mu          sync.Mutex
	active      *segment
	lastFailure time.Time
}

// Offered returns the total number of bytes that callers have asked Keep to spill, whether or not
// Keep could write them.
func (s *Store) Offered() int64 { return s.offeredBytes.Load() }

func (s *Store) diskSpace() datadir.Space {
	if s.Space == nil {
		return datadir.Space{Free: math.MaxInt64}
	}
	return s.Space()
}

// Keep writes b to disk, and returns a reader for it. The data stays on disk until the reader is
// garbage collected. Keep returns nil if the disk is full, or if this or a recent write has failed.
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
		// Count the range as part of the file, so that hole punching (see Sweep) later erases any
		// bytes that were written.
		s.active.length += int64(len(b))
		return s.recordFailure(err)
	}
	p := newPiece(extent{s.active, byteRange{s.active.length, int64(len(b))}})
	s.active.length += int64(len(b))
	return p
}

// Gather moves the data of r, a reader from this package, out of segments that should be deleted.
// Those are the segments that are mostly unused, or that hold deleted data that hole punching could
// not erase. It does so only if enough disk space remains for ordinary writes.
func (s *Store) Gather(r io.ReaderAt) {
	if p, ok := r.(*piece); ok {
		p.relocate(s, func(from *segment) bool {
			return (from.isSparse() && s.diskSpace().AboveReserve() > 2*maxSegmentBytes) || (from.needsEvacuation && s.diskSpace().AboveWatermark() > maxSegmentBytes)
		})
	}
}

// Seal stops appending to the active segment, so that its file is deleted once none of its data is
// in use.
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
	s.Log.Warn("failed to spill tasks to disk; keeping them in memory", slog.Any("err", err))
	s.lastFailure = time.Now()
	return nil
}
