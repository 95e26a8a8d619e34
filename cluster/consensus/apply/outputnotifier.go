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

// entryApplied reports to the output store a range of task ids. The range covers the tasks that an
// entry has removed without archiving them, and those that it has erased from the archive. If the
// archive's retention has been shortened, the range covers all tasks.
func (w *outputNotifier) entryApplied(events []fsm.Event, state fsm.Archive, now int64) {
	w.now.Store(now)
	low, high := uint64(math.MaxUint64), uint64(0)
	for i := range events {
		if e := &events[i]; e.Kind == fsm.TaskTrimmed && !e.Archived {
			low, high = min(low, e.ID), max(high, e.ID)
		}
	}
	listed := uint64(len(state.Erasures))
	for _, e := range state.Erasures[listed-min(state.Erased-w.erasuresSeen, listed):] { // the erasure of a whole queue has no task id, so it covers all ids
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

// stateReplaced reports that any task may have been removed, because the state was replaced.
func (w *outputNotifier) stateReplaced(state fsm.Archive, now int64) {
	w.now.Store(now)
	w.erasuresSeen, w.archiveRetention = state.Erased, state.Retain
	if w.store != nil {
		w.store.NotifyRemoved(1, math.MaxUint64)
	}
}

// backupRestored reports that earlier output may be missing, because the state was restored from a
// backup.
func (w *outputNotifier) backupRestored() {
	if w.store != nil {
		w.store.AdvanceHorizon(w.now.Load())
	}
}
