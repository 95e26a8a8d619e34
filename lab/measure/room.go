package measure

import (
	"context"
	"sync"
)

// Semaphore bounds a backlog: the tasks that are submitted or being submitted, and not
// completed. Waiting callers get room in the order of arrival.
type Semaphore struct {
	mu      sync.Mutex
	free    int
	waiters []waiter // in the order of arrival
}

type waiter struct {
	n     int
	ready chan struct{}
}

// NewSemaphore returns room for n tasks.
func NewSemaphore(n int) *Semaphore { return &Semaphore{free: n} }

// Take waits for room for n tasks; false when ctx ended first.
func (s *Semaphore) Take(ctx context.Context, n int) bool {
	if ctx.Err() != nil {
		return false
	}
	s.mu.Lock()
	if len(s.waiters) == 0 && s.free >= n {
		s.free -= n
		s.mu.Unlock()
		return true
	}
	w := waiter{n, make(chan struct{})}
	s.waiters = append(s.waiters, w)
	s.mu.Unlock()
	select {
	case <-w.ready:
		return true
	case <-ctx.Done():
		return false
	}
}

// Give returns room for n tasks.
func (s *Semaphore) Give(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free += n
	for len(s.waiters) > 0 && s.free >= s.waiters[0].n {
		s.free -= s.waiters[0].n
		close(s.waiters[0].ready)
		s.waiters = s.waiters[1:]
	}
}
