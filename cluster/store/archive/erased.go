package archive

import (
	"slices"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// erasedSet is the set of deleted records. Searches skip them immediately, and the maintainer later
// rewrites their files.
type erasedSet struct {
	total   uint64 // the number of erasures applied to the set
	tasks   map[uint64]bool
	buckets map[uint64]bool
	// queues maps the name of a deleted queue to one record number per series. The queue's records
	// up to that number are deleted.
	queues map[string][]uint64
	// reloadedTasks maps the ID of a task that a retry has loaded back into the state to one record
	// number per series. The task's records up to that number are deleted.
	reloadedTasks map[uint64][]uint64
	allErasedUpTo [fsm.SeriesCount]uint64 // every record up to this number is deleted
}

func (s *erasedSet) update(state *fsm.Archive) {
	if s.tasks == nil {
		s.tasks = make(map[uint64]bool)
		s.buckets = make(map[uint64]bool)
		s.queues = make(map[string][]uint64)
		s.reloadedTasks = make(map[uint64][]uint64)
	}
	list, _ := state.ErasuresSince(s.total)
	for _, e := range list {
		switch {
		case e.GetQueue() == fsm.EveryQueue:
			copy(s.allErasedUpTo[:], e.GetCounts())
		case e.GetTask() == 0:
			s.queues[e.GetQueue()] = e.GetCounts()
		case fsm.IsReload(e):
			s.reloadedTasks[e.GetTask()] = e.GetCounts()
			s.buckets[e.GetTask()>>bucketBits] = true
		default:
			s.tasks[e.GetTask()], s.buckets[e.GetTask()>>bucketBits] = true, true
		}
	}
	s.total = state.Erased
}

func (s *erasedSet) has(number uint64, t *fsm.Task) bool {
	series := int(seriesForRecord(t))
	within := func(upTo []uint64) bool { return series < len(upTo) && number <= upTo[series] }
	return s.tasks[t.ID] || within(s.allErasedUpTo[:]) || within(s.queues[t.Queue]) || within(s.reloadedTasks[t.ID])
}

// mayAffectBlock reports whether a block may contain a deleted record.
func (s *erasedSet) mayAffectBlock(series fsm.Series, e *blockInfo, filter bloomFilter) bool {
	for queue, upTo := range s.queues {
		if int(series) < len(upTo) && e.From <= upTo[series] && filter.mayContain([]uint64{textKey(fieldQueue, queue)}) {
			return true
		}
	}
	return e.From <= s.allErasedUpTo[series] || slices.ContainsFunc(e.buckets, func(bucket uint64) bool { return s.buckets[bucket] })
}

// isErased reports whether a record was deleted.
func (a *Archive) isErased(r Record) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.erased.has(r.Number, r.Task)
}

// mayHaveNewErasures reports whether a file may contain a record that was deleted since the file
// was last checked. seen is the total number of deletions that the result accounts for. It scans
// the deletions without holding mu, so that it does not block the goroutine that applies the log.
func (a *Archive) mayHaveNewErasures(f *archiveFile) (affected bool, seen uint64) {
	a.mu.Lock()
	list, complete := a.state.ErasuresSince(f.erasureCount)
	ids, seen := f.ids, a.state.Erased
	a.mu.Unlock()
	return !complete || slices.ContainsFunc(list, func(e *fsmpb.Erasure) bool {
		return e.GetTask() == 0 || (ids.min <= e.GetTask() && e.GetTask() <= ids.max)
	}), seen
}

// isEraseOverdue reports whether a file or batch that reflects only the first n deletions has
// fallen too far behind. The state machine retains only the latest deletions. The deleted records
// must be removed from the files before it drops their deletions, or a restart would bring the
// records back. The caller must hold mu.
func (a *Archive) isEraseOverdue(n uint64) bool { return a.state.Erased > n+fsm.KeepErasures/8 }

// trimErasedSet bounds the size of a.erased, the in-memory set of deleted records. It drops the
// deletions that the state machine no longer retains, once they have been applied to every file and
// batch. The caller must hold mu.
func (a *Archive) trimErasedSet() {
	if len(a.erased.tasks)+len(a.erased.queues)+len(a.erased.reloadedTasks) <= 2*fsm.KeepErasures {
		return
	}
	oldest := a.state.Erased - uint64(len(a.state.Erasures))
	for i := range a.series {
		s := &a.series[i]
		if (len(s.batches) > 0 && s.batches[0].erasureCount < oldest) || slices.ContainsFunc(s.files, func(f *archiveFile) bool { return f.erasureCount < oldest }) {
			return
		}
	}
	a.erased = erasedSet{allErasedUpTo: a.erased.allErasedUpTo}
	a.erased.update(&a.state)
}
