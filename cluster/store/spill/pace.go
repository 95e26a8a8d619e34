package spill

import "time"

const (
	// minTimeToFull is how long the free space on a low disk must last at the throttled write rate.
	// It gives compaction time to reclaim the space that changed tasks have used.
	minTimeToFull = 16 * time.Second
	// minAssumedFreeBytes and maxWriteDelay bound the throttling. A master with a full disk must
	// keep applying entries, because the next one may be a purge.
	minAssumedFreeBytes = 16 << 20
	maxWriteDelay       = time.Second
)

// Delay returns how long the writer should pause for the bytes passed to Keep since the last call.
// It returns 0 unless the disk is low. It is not safe for concurrent use.
func (s *Store) Delay() time.Duration {
	bytes := s.Offered() - s.pacedBytes
	if bytes == 0 {
		return 0
	}
	s.pacedBytes += bytes
	space := s.diskSpace()
	if !space.IsLow() {
		return 0
	}
	return min(time.Duration(float64(minTimeToFull)*float64(bytes)/float64(max(space.AboveReserve(), minAssumedFreeBytes))), maxWriteDelay)
}
