package archive

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// One entry can remove thousands of large records, as in a purge or when a batch expires. All masters would
// drop the same ones, so a writer that works gets room for such a burst, and the leader delays the next one.

const (
	// maxBacklogBytes is how much may wait for a writer that has failed or hangs.
	maxBacklogBytes = 32 << 20
	maxBurstBytes   = 256 << 20
	// failedReserveBytes is the last part of either limit, which is for failed tasks.
	failedReserveBytes = 8 << 20
	// stallTimeout is how long the leader delays ticks for a writer that makes no progress.
	stallTimeout = 2 * time.Second
)

// canQueueRecord reports whether another record may wait for the writer. With mu held.
func (a *Archive) canQueueRecord(seriesID fsm.Series) bool {
	used := a.backlogBytes
	if seriesID == fsm.SeriesSucceeded {
		used += failedReserveBytes
	}
	return used <= maxBacklogBytes || (used <= maxBurstBytes && a.writerError() == nil)
}

// canQueueValues is canQueueRecord for large values, which wait on disk. With mu held.
func (a *Archive) canQueueValues() bool {
	return a.valueBacklogBytes <= maxBurstBytes || (a.valueBacklogBytes <= a.limitBytes && a.writerError() == nil)
}

// IsBehind reports whether the writer is working off a burst. It is false if waiting would not help.
func (a *Archive) IsBehind() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	inBurst := a.backlogBytes > maxBacklogBytes/2 || a.valueBacklogBytes > maxBurstBytes/2
	return inBurst && a.writerError() == nil && !a.isStalledFor(stallTimeout)
}
