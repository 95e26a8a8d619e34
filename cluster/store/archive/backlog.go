package archive

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// One entry can remove thousands of large records, as in a purge or when a batch expires. All masters would
// drop the same ones, so a writer that works gets room for such a burst, and the leader delays the next one.

const (
	// backlogBytes is how much may wait for a writer that has failed or hangs.
	backlogBytes = 32 << 20
	burstBytes   = 256 << 20
	// failedBytes is the last part of either limit, which is for failed tasks.
	failedBytes = 8 << 20
	// stallsAfter is how long the leader delays ticks for a writer that makes no progress.
	stallsAfter = 2 * time.Second
)

// hasRoom reports whether another record may wait for the writer. With mu held.
func (a *Archive) hasRoom(which fsm.Series) bool {
	used := a.backlog
	if which == fsm.SeriesSucceeded {
		used += failedBytes
	}
	return used <= backlogBytes || (used <= burstBytes && a.failure() == nil)
}

// hasRoomForValues is hasRoom for large values, which wait on disk. With mu held.
func (a *Archive) hasRoomForValues() bool {
	return a.valueBacklog <= burstBytes || (a.valueBacklog <= a.limit && a.failure() == nil)
}

// IsBehind reports whether the writer is working off a burst. It is false if waiting would not help.
func (a *Archive) IsBehind() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	inBurst := a.backlog > backlogBytes/2 || a.valueBacklog > burstBytes/2
	return inBurst && a.failure() == nil && !a.stalledFor(stallsAfter)
}
