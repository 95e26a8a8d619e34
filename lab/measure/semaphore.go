package measure

import (
	"context"
	"slices"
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

// Take waits for n permits. If ctx is done first, it takes none and returns false.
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
		s.abandon(w)
		return false
	}
}

// abandon removes a cancelled waiter. If the waiter has been served meanwhile, abandon releases its
// permits.
func (s *Semaphore) abandon(w waiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(s.waiters, w)
	if i >= 0 {
		s.waiters = slices.Delete(s.waiters, i, i+1)
	} else {
		s.free += w.n
	}
	s.serveWaiters() // the next waiter may need fewer permits
}

// Give releases n permits.
func (s *Semaphore) Give(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free += n
	s.serveWaiters()
}

// serveWaiters gives the free permits to the oldest waiters. The caller must hold s.mu.
func (s *Semaphore) serveWaiters() {
	for len(s.waiters) > 0 && s.free >= s.waiters[0].n {
		s.free -= s.waiters[0].n
		close(s.waiters[0].ready)
		s.waiters = s.waiters[1:]
	}
}
