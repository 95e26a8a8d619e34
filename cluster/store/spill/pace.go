package spill

import "time"

const (
	// minTimeToFull sets the throttled write rate: at that rate, the free space of a nearly full
	// disk lasts at least this long. That gives compaction time to reclaim the space of the old
	// versions of tasks that have changed.
	minTimeToFull = 16 * time.Second
	// minAssumedFreeBytes and maxWriteDelay limit the pause that Delay returns. A master with a
	// full disk must keep applying log entries, because the next one may delete tasks and so free
	// space.
	minAssumedFreeBytes = 16 << 20
	maxWriteDelay       = time.Second
)

// Delay throttles spilling while disk space is low (see datadir.Space.IsLow), and returns 0
// otherwise. It returns how long the caller should pause, in proportion to the bytes passed to Keep
// since the last call. It is not safe for concurrent use.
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
