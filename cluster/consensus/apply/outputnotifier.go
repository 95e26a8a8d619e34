package apply

import (
	"cmp"
	"math"
	"sync/atomic"

	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
)

// outputNotifier tells the output store which tasks may have been removed, so that it can delete
// their output. The caller of its methods holds the state's write lock.
type outputNotifier struct {
	store            *output.Store // nil in unit tests
	erasuresSeen     uint64        // the number of erasures from the archive that have been processed
	archiveRetention int64         // the archive's retention period as of the previous entry
	now              atomic.Int64  // the state machine's time
}

// entryApplied tells the output store which tasks an applied entry may have removed, as one range
// of task ids. The range includes the tasks that were removed from the state without being
// archived, and the tasks that were erased from the archive. If the entry has shortened the
// archive's retention period, the range includes all tasks.
func (w *outputNotifier) entryApplied(events []fsm.Event, state fsm.Archive, now int64) {
	w.now.Store(now)
	low, high := uint64(math.MaxUint64), uint64(0)
	for i := range events {
		if e := &events[i]; e.Kind == fsm.TaskTrimmed && !e.Archived {
			low, high = min(low, e.ID), max(high, e.ID)
		}
	}
	listed := uint64(len(state.Erasures))
	// Extend the range by the erasures that are new since the last entry. The erasure of a whole
	// queue has no task id, so it extends the range to all ids.
	for _, e := range state.Erasures[listed-min(state.Erased-w.erasuresSeen, listed):] {
		low = min(low, max(e.GetTask(), 1))
		high = max(high, cmp.Or(e.GetTask(), math.MaxUint64))
	}
	if state.Retain < w.archiveRetention {
		low, high = 1, math.MaxUint64
	}
	w.erasuresSeen, w.archiveRetention = state.Erased, state.Retain
	if high > 0 && w.store != nil {
		w.store.NotifyRemoved(low, high)
	}
}

// stateReplaced tells the output store that any task may have been removed, because the whole state
// was replaced.
func (w *outputNotifier) stateReplaced(state fsm.Archive, now int64) {
	w.now.Store(now)
	w.erasuresSeen, w.archiveRetention = state.Erased, state.Retain
	if w.store != nil {
		w.store.NotifyRemoved(1, math.MaxUint64)
	}
}

// backupRestored is called when the state has been restored from a backup. It tells the output
// store that the output of attempts that started before now may be missing.
func (w *outputNotifier) backupRestored() {
	if w.store != nil {
		w.store.AdvanceHorizon(w.now.Load())
	}
}
