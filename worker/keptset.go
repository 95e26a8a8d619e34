package worker

import (
	"container/list"
	"context"
	"sync"
	"time"

	"github.com/taskraft/taskraft/fsm/feature"
)

// minKeptBytes stands for the goroutines of a handler.
const minKeptBytes = 8 << 10

// keptSet has a worker's kept handlers while their tasks are suspended. Whoever takes one out must resume or discard it.
type keptSet struct {
	running sync.WaitGroup // their goroutines

	mu                 sync.Mutex
	maxCount, maxBytes int
	byTask             map[uint64]*keptHandler
	byAge              list.List
	bytes              int
}

// add reports whether a handler of this size can be kept. The caller must then call evict. A second run is not
// evicted at first, and may exceed the count.
func (s *keptSet) add(k *keptHandler, bytes int, secondRun bool) bool {
	bytes = max(bytes, minKeptBytes)
	id := k.attempt.Load().task.ID
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.maxCount <= 0 || bytes > s.maxBytes || s.byTask[id] != nil {
		return false
	}
	full := s.bytes+bytes > s.maxBytes || (len(s.byTask) >= s.maxCount && !secondRun)
	if full && s.nextToEvict() == nil {
		return false
	}
	if secondRun {
		k.protectedUntil = time.Now().Add(secondRunHoldTime)
	}
	mapPut(&s.byTask, id, k)
	k.element = s.byAge.PushBack(k)
	k.bytes = bytes
	s.bytes += bytes
	return true
}

// evict discards the handlers that have waited longest, until the rest is within the limits.
func (s *keptSet) evict() {
	var evicted []*keptHandler
	s.mu.Lock()
	for len(s.byTask) > s.maxCount || s.bytes > s.maxBytes {
		oldest := s.nextToEvict()
		if oldest == nil {
			break
		}
		s.unlink(oldest)
		evicted = append(evicted, oldest)
	}
	s.mu.Unlock()
	for _, k := range evicted {
		k.discard()
	}
}

// nextToEvict returns the oldest handler of a set that has some, or nil if it has to stay. Called with mu held.
func (s *keptSet) nextToEvict() *keptHandler {
	oldest := s.byAge.Front().Value.(*keptHandler)
	if s.maxCount > 0 && time.Now().Before(oldest.protectedUntil) {
		return nil
	}
	return oldest
}

// unlink is called with mu held.
func (s *keptSet) unlink(k *keptHandler) {
	delete(s.byTask, k.attempt.Load().task.ID)
	s.byAge.Remove(k.element)
	s.bytes -= k.bytes
}

// take removes the handler of a task; nil: there is none.
func (s *keptSet) take(id uint64) *keptHandler {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.byTask[id]
	if k != nil {
		s.unlink(k)
	}
	return k
}

// remove removes a handler that is suspended with this attempt, and reports whether it has.
func (s *keptSet) remove(k *keptHandler, a *attempt) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byTask[a.task.ID] != k || k.attempt.Load() != a {
		return false
	}
	s.unlink(k)
	return true
}

// checkableTasks returns the tasks about which the masters can be asked.
func (s *keptSet) checkableTasks() (ids []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, k := range s.byTask {
		if k.level >= feature.HandlerReports {
			ids = append(ids, id)
		}
	}
	return ids
}

// close discards all handlers, and accepts no others.
func (s *keptSet) close() {
	s.mu.Lock()
	s.maxCount = 0
	s.mu.Unlock()
	s.evict()
}

func (s *keptSet) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.maxCount == 0
}

// wait gives discarded handlers time for their deferred calls.
func (s *keptSet) wait(ctx context.Context) {
	done := make(chan struct{})
	go func() {
		s.running.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}
