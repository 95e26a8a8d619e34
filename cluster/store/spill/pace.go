package spill

import "time"

const (
	// roomLasts is how long the room on a low disk must last at the present rate of writing. That leaves a
	// compaction the time to get back what the changes of tasks have taken.
	roomLasts = 16 * time.Second
	// leastRoom and mostDelay keep a master going without room: the next entry may be a purge.
	leastRoom = 16 << 20
	mostDelay = time.Second
)

// Delay returns how long the store's writer should wait because of what was offered since the last call. That is 0
// unless the disk is low. Calls must not overlap.
func (s *Store) Delay() time.Duration {
	bytes := s.Offered() - s.paced
	if bytes == 0 {
		return 0
	}
	s.paced += bytes
	space := s.space()
	if !space.IsLow() {
		return 0
	}
	return min(time.Duration(float64(roomLasts)*float64(bytes)/float64(max(space.AboveReserve(), leastRoom))), mostDelay)
}
