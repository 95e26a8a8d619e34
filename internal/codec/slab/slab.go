// Package slab hands out the memory of items that live as long as each other, and are
// many: those of a log entry, of a call, of a message.
package slab

const (
	// minCapacity and most bound how many items a Slab keeps for the next use.
	minCapacity         = 64
	maxRetainedCapacity = 4096
)

// Slab hands out zeroed items from memory that it uses again. The zero value is ready
// for use, by one goroutine at a time.
type Slab[T any] struct{ items []T }

// Take returns n items, valid until Reset.
func (s *Slab[T]) Take(n int) []T {
	from := len(s.items)
	if n > cap(s.items)-from {
		// Items that were handed out stay valid.
		s.items, from = make([]T, 0, max(n, min(2*cap(s.items), maxRetainedCapacity), minCapacity)), 0
	}
	s.items = s.items[:from+n]
	return s.items[from : from+n : from+n]
}

// Taken returns the items that Reset will clear.
func (s *Slab[T]) Taken() []T { return s.items }

// Reset takes back all items, so that they hold on to nothing.
func (s *Slab[T]) Reset() {
	if cap(s.items) > maxRetainedCapacity {
		s.items = nil
		return
	}
	clear(s.items)
	s.items = s.items[:0]
}
