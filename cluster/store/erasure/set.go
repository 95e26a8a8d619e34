package erasure

import (
	"sync"
	"sync/atomic"

	"github.com/taskraft/taskraft/fsm"
)

// Set is a set of deleted tasks and queues. It includes the latest deletions, which the state
// machine retains, and may include older ones. Only one goroutine may update it, but any may read
// it.
type Set struct {
	count atomic.Uint64

	mu     sync.RWMutex
	tasks  map[uint64]bool
	queues map[string]uint64 // for each deleted queue, the ID up to which its tasks are deleted
}

// Update adds the deletions since the last call.
func (s *Set) Update(state *fsm.Archive) {
	if state.Erased != s.Count() {
		s.load(state, s.tasks == nil || len(s.tasks)+len(s.queues) > 2*fsm.KeepErasures)
	}
}

// Reset is like Update, but first discards the set. Call it when the state machine has been
// replaced.
func (s *Set) Reset(state *fsm.Archive) { s.load(state, true) }

func (s *Set) load(state *fsm.Archive, reset bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	list, _ := state.ErasuresSince(s.count.Swap(state.Erased))
	if reset {
		list = state.Erasures
		s.tasks = map[uint64]bool{}
		s.queues = map[string]uint64{}
	}
	for _, e := range list {
		switch {
		case fsm.IsReload(e):
		case e.GetTask() != 0:
			s.tasks[e.GetTask()] = true
		default:
			s.queues[e.GetQueue()] = e.GetLastTask()
		}
	}
}

// Count returns the total number of deletions so far.
func (s *Set) Count() uint64 { return s.count.Load() }

// Has reports whether a task was deleted, individually or with its queue.
func (s *Set) Has(task uint64, queue string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return task != 0 && (s.tasks[task] || task <= s.queues[queue])
}
