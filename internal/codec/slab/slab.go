// Package slab allocates many items that share one lifetime, such as the items of a log entry, a
// call or a message.
package slab

const (
	// minCapacity is the size of the smallest array that a Slab allocates. maxRetainedCapacity is
	// the size of the largest array that it keeps for reuse.
	minCapacity         = 64
	maxRetainedCapacity = 4096
)

// Slab allocates zeroed items from memory that it reuses after each Reset. The zero value is ready
// to use. It is not safe for concurrent use.
type Slab[T any] struct{ items []T }

// Take returns n zeroed items, which are valid until Reset.
func (s *Slab[T]) Take(n int) []T {
	from := len(s.items)
	if n > cap(s.items)-from {
		// Start a new array. Items in the old one stay valid.
		s.items = make([]T, 0, max(n, min(2*cap(s.items), maxRetainedCapacity), minCapacity))
		from = 0
	}
	s.items = s.items[:from+n]
	return s.items[from : from+n : from+n]
}

// Taken returns the items that Reset will clear.
func (s *Slab[T]) Taken() []T { return s.items }

// Reset frees all items for reuse. It clears them, so that they keep no other memory alive.
func (s *Slab[T]) Reset() {
	if cap(s.items) > maxRetainedCapacity {
		s.items = nil
		return
	}
	clear(s.items)
	s.items = s.items[:0]
}
