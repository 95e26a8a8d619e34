package protofast

import "slices"

// List is preallocated memory for the messages of a repeated field.
type List[T any] struct {
	// Items holds the items that have been decoded. Its elements between len and cap point to the
	// preallocated items that are still unused.
	Items         []*T
	hasStaleItems bool
}

// NewList returns a list that decodes into items, which must be zeroed.
func NewList[T any](items []T) List[T] { return NewListWithPointers(items, make([]*T, len(items))) }

// NewListWithPointers is like NewList, but the caller also supplies the slice for the pointers to
// the items.
func NewListWithPointers[T any](items []T, pointers []*T) List[T] {
	for i := range pointers {
		pointers[i] = &items[i]
	}
	return List[T]{Items: slices.Clip(pointers)[:0]}
}

// Reuse returns a list with capacity for n items. It reuses and overwrites the items of old if
// there are enough, and otherwise allocates.
func Reuse[T any](old []*T, n int) List[T] {
	old = old[:cap(old)]
	if n <= len(old) && !slices.Contains(old[:n], nil) {
		return List[T]{Items: old[:0], hasStaleItems: true}
	}
	return NewList(make([]T, n))
}

// Full reports whether all preallocated items are in use.
func (l *List[T]) Full() bool { return len(l.Items) == cap(l.Items) }

// Next appends a zero item and returns it with its predecessor, which is nil for the first.
func (l *List[T]) Next() (item, previous *T) {
	i := len(l.Items)
	l.Items = l.Items[:i+1]
	item = l.Items[i]
	if l.hasStaleItems {
		*item = *new(T)
	}
	if i > 0 {
		previous = l.Items[i-1]
	}
	return item, previous
}

// NextLike is like Next, but returns the item at the same index of other instead of the
// predecessor. That item is nil if other is too short.
func (l *List[T]) NextLike(other []*T) (item, like *T) {
	if i := len(l.Items); i < len(other) {
		like = other[i]
	}
	item, _ = l.Next()
	return item, like
}
