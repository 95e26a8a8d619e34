package spill

import "time"

const (
	// minTimeToFull is how long the room on a low disk must last at the present rate of writing. That leaves a
	// compaction the time to get back what the changes of tasks have taken.
	minTimeToFull = 16 * time.Second
	// minAssumedFreeBytes and maxWriteDelay keep a master going without room: the next entry may be a purge.
	minAssumedFreeBytes = 16 << 20
	maxWriteDelay       = time.Second
)

// Delay returns how long the store's writer should wait because of what was offered since the last call. That is 0
// unless the disk is low. Calls must not overlap.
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
