package notify

import "sync"

// Value is a variable that any number of goroutines can watch for changes. It is safe for concurrent use.
type Value[T comparable] struct {
	mu      sync.Mutex
	current T
	changed chan struct{} // closed and replaced when current changes
}

// NewValue returns a Value that holds initial.
func NewValue[T comparable](initial T) *Value[T] {
	return &Value[T]{current: initial, changed: make(chan struct{})}
}

// Get returns the current value and a channel that is closed at the next change.
func (v *Value[T]) Get() (T, <-chan struct{}) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.current, v.changed
}

// Set stores next and wakes all watchers, unless next equals the current value. It reports whether the value changed.
func (v *Value[T]) Set(next T) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.current == next {
		return false
	}
	v.current = next
	close(v.changed)
	v.changed = make(chan struct{})
	return true
}
