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
	// maxSegmentBytes is the size limit of a segment. Only a single larger piece can exceed it.
	maxSegmentBytes = 64 << 20
	// sparseDivisor defines a sparse segment: less than 1/sparseDivisor of it is live. Snapshots
	// relocate the pieces of sparse segments. Otherwise a few long-lived tasks would pin whole
	// segments.
	sparseDivisor = 4
	// minLiveBytes makes a segment with less live data count as sparse too, whatever its size. Each
	// compaction seals the active segment, and each segment uses a file descriptor.
	minLiveBytes = 1 << 20
	// writeFailureBackoff is how long payloads stay in memory after a failed write.
	writeFailureBackoff = 10 * time.Second
)

// Store appends pieces to segments, whose file names begin with datadir.SpoolPrefix. It needs no
// Close: a sealed segment is deleted with its last piece, and any other when the data directory is
// next opened.
type Store struct {
	// Spool creates an empty file.
	Spool func() (*datadir.Spool, error)
	// Space reports the free disk space. The store does not write into the reserve. If Space is
	// nil, disk space is unlimited.
	Space func() datadir.Space
	Log   *slog.Logger

	offeredBytes atomic.Int64
	pacedBytes   int64 // offeredBytes at the last call of Delay

	mu          sync.Mutex
	active      *segment
	lastFailure time.Time
}

// Offered returns the total bytes passed to Keep, including those not written.
func (s *Store) Offered() int64 { return s.offeredBytes.Load() }

func (s *Store) diskSpace() datadir.Space {
	if s.Space == nil {
		return datadir.Space{Free: math.MaxInt64}
	}
	return s.Space()
}

// Keep writes b to disk and returns it as a piece, which stays readable while it is reachable. Keep
// returns nil if the disk is full, or if this or a recent write has failed.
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
		s.active.length += int64(len(b)) // so that a Sweep erases a partial write
		return s.recordFailure(err)
	}
	p := newPiece(extent{s.active, byteRange{s.active.length, int64(len(b))}})
	s.active.length += int64(len(b))
	return p
}

// Gather relocates a piece out of segments that are sparse or need evacuation. It does so only if
// enough disk space remains for ordinary writes.
func (s *Store) Gather(r io.ReaderAt) {
	if p, ok := r.(*piece); ok {
		p.relocate(s, func(from *segment) bool {
			return (from.isSparse() && s.diskSpace().AboveReserve() > 2*maxSegmentBytes) || (from.needsEvacuation && s.diskSpace().AboveWatermark() > maxSegmentBytes)
		})
	}
}

// Seal stops appending to the active segment, so that it is deleted with its last piece.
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
