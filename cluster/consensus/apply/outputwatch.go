package apply

import (
	"cmp"
	"math"
	"sync/atomic"

	"github.com/taskraft/taskraft/cluster/store/output"
	"github.com/taskraft/taskraft/fsm"
)

// outputNotifier tells the output store what the applier does. Its methods need the table's write lock.
type outputNotifier struct {
	store            *output.Store // nil in tests of the applier alone
	erasuresSeen     uint64        // how many erasures from the archive it has seen
	archiveRetention int64         // the archive's retention
	now              atomic.Int64  // the table's time
}

func (w *outputNotifier) entryApplied(events []fsm.Event, state fsm.Archive, now int64) {
	w.now.Store(now)
	low, high := uint64(math.MaxUint64), uint64(0)
	for i := range events {
		if e := &events[i]; e.Kind == fsm.TaskTrimmed && !e.Archived {
			low, high = min(low, e.ID), max(high, e.ID)
		}
	}
	listed := uint64(len(state.Erasures))
	for _, e := range state.Erasures[listed-min(state.Erased-w.erasuresSeen, listed):] { // that of a queue names no task
		low, high = min(low, max(e.GetTask(), 1)), max(high, cmp.Or(e.GetTask(), math.MaxUint64))
	}
	if state.Retain < w.archiveRetention {
		low, high = 1, math.MaxUint64
	}
	if w.erasuresSeen, w.archiveRetention = state.Erased, state.Retain; high > 0 && w.store != nil {
		w.store.NotifyRemoved(low, high)
	}
}

// stateReplaced notes that the table was replaced.
func (w *outputNotifier) stateReplaced(state fsm.Archive, now int64) {
	w.now.Store(now)
	if w.erasuresSeen, w.archiveRetention = state.Erased, state.Retain; w.store != nil {
		w.store.NotifyRemoved(1, math.MaxUint64)
	}
}

// backupRestored notes that the table has come from a backup, which can lack output.
func (w *outputNotifier) backupRestored() {
	if w.store != nil {
		w.store.AdvanceHorizon(w.now.Load())
	}
}
