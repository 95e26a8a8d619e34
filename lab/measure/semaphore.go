package measure

import (
	"context"
	"sync"
)

// Semaphore limits a backlog, which is the number of tasks that are submitted or being submitted,
// but not completed. It has one permit for each task, and serves waiting callers in FIFO order.
type Semaphore struct {
	mu      sync.Mutex
	free    int
	waiters []waiter // oldest first
}

type waiter struct {
	n     int
	ready chan struct{}
}

// NewSemaphore returns a Semaphore with n permits.
func NewSemaphore(n int) *Semaphore { return &Semaphore{free: n} }

// Take waits for n permits. It returns false if ctx is done first.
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

// Give releases n permits.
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
