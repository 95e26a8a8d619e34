package archive

import (
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// These constants limit the backlog of unwritten records. Records that exceed the limit are
// dropped.
//
// One log entry can send thousands of large records to the archive, as in a purge or when a batch
// of tasks expires. If such a burst overflowed the backlog, every master would drop the same
// records. A healthy writer may therefore queue the whole burst, and the leader delays the next
// burst.

const (
	// maxBacklogBytes limits the backlog of a writer that has failed or hangs. A healthy writer may
	// queue up to maxBurstBytes.
	maxBacklogBytes = 32 << 20
	maxBurstBytes   = 256 << 20
	// failedReserveBytes is the part of either limit that is reserved for failed tasks.
	failedReserveBytes = 8 << 20
	// stallTimeout is how long the writer may make no progress before IsBehind returns false. The
	// leader then stops delaying its background work for the archive.
	stallTimeout = 2 * time.Second
)

// canQueueRecord reports whether the backlog has capacity for another record of a series. The
// caller must hold mu.
func (a *Archive) canQueueRecord(seriesID fsm.Series) bool {
	used := a.backlogBytes
	if seriesID == fsm.SeriesSucceeded {
		used += failedReserveBytes
	}
	return used <= maxBacklogBytes || (used <= maxBurstBytes && a.writerError() == nil)
}

// canQueueValues is like canQueueRecord for large values, which wait on disk instead of in memory.
// The caller must hold mu.
func (a *Archive) canQueueValues() bool {
	return a.valueBacklogBytes <= maxBurstBytes || (a.valueBacklogBytes <= a.limitBytes && a.writerError() == nil)
}

// IsBehind reports whether the writer is working through a burst. It returns false if the writer
// has failed or stalled, because waiting would not help.
func (a *Archive) IsBehind() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	inBurst := a.backlogBytes > maxBacklogBytes/2 || a.valueBacklogBytes > maxBurstBytes/2
	return inBurst && a.writerError() == nil && !a.isStalledFor(stallTimeout)
}
