// Package chanmutex provides a mutex that is implemented with a channel. Use it for locks that are
// held while waiting for a disk or for another master.
package chanmutex

// Mutex is a mutex that goroutines acquire in FIFO order. Unlike a sync.Mutex, it works with the
// virtual time of testing/synctest: a goroutine that waits for the mutex counts as idle, so time
// can advance until the holder's simulated disk responds. Create a Mutex with [New].
type Mutex chan struct{}

// New returns a Mutex that is not held.
func New() Mutex { return make(Mutex, 1) }

// Lock waits until the mutex is free and takes it.
func (m Mutex) Lock() { m <- struct{}{} }

// TryLock takes the mutex if it is free, and reports whether it did.
func (m Mutex) TryLock() bool {
	select {
	case m <- struct{}{}:
		return true
	default:
		return false
	}
}

// Unlock frees the mutex. Only its holder may call it.
func (m Mutex) Unlock() { <-m }
