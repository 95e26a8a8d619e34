package ordered

import "github.com/tidwall/btree"

// Set is a sorted set. Its methods are those of btree.BTreeG.
type Set[T any] interface {
	Len() int
	Min() (item T, found bool)
	Max() (item T, found bool)
	Items() []T

	Set(item T) (old T, replaced bool)
	Delete(item T) (old T, found bool)

	Scan(yield func(T) bool)
	Ascend(from T, yield func(T) bool)
}

// NewSet returns an empty set that is sorted by less.
func NewSet[T any](less func(a, b T) bool) Set[T] {
	return btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})
}
