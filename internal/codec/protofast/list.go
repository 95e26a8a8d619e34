package protofast

import "slices"

// List is the memory for the messages of a repeated field, allocated before they are decoded.
type List[T any] struct {
	Items  []*T // the decoded items; its capacity holds the others
	reused bool
}

// NewList returns a list that decodes into items, which are zero.
func NewList[T any](items []T) List[T] { return NewListWithPointers(items, make([]*T, len(items))) }

// NewListWithPointers is NewList with memory for as many pointers.
func NewListWithPointers[T any](items []T, pointers []*T) List[T] {
	for i := range pointers {
		pointers[i] = &items[i]
	}
	return List[T]{Items: slices.Clip(pointers)[:0]}
}

// Reuse returns a list for n items. It overwrites the items of old if there are enough.
func Reuse[T any](old []*T, n int) List[T] {
	if old = old[:cap(old)]; n <= len(old) && !slices.Contains(old[:n], nil) {
		return List[T]{Items: old[:0], reused: true}
	}
	return NewList(make([]T, n))
}

// Full reports whether there is no memory for another item.
func (l *List[T]) Full() bool { return len(l.Items) == cap(l.Items) }

// Next appends a zero item and returns it with its predecessor, which is nil for the first.
func (l *List[T]) Next() (item, previous *T) {
	i := len(l.Items)
	l.Items = l.Items[:i+1]
	if item = l.Items[i]; l.reused {
		*item = *new(T)
	}
	if i > 0 {
		previous = l.Items[i-1]
	}
	return item, previous
}

// NextLike is Next with the item at the same place of another list as the predecessor.
func (l *List[T]) NextLike(other []*T) (item, like *T) {
	if i := len(l.Items); i < len(other) {
		like = other[i]
	}
	item, _ = l.Next()
	return item, like
}
