package ordered

import (
	"cmp"

	"github.com/tidwall/btree"
)

// Map is a map that is sorted by key. Its methods are those of btree.Map.
type Map[K cmp.Ordered, V any] interface {
	Len() int
	Get(key K) (value V, found bool)
	GetAt(position int) (key K, value V, found bool)
	Min() (key K, value V, found bool)
	Max() (key K, value V, found bool)
	Keys() []K
	Values() []V

	Set(key K, value V) (old V, replaced bool)
	Delete(key K) (old V, found bool)
	Clear()

	Scan(yield func(K, V) bool)
	Ascend(from K, yield func(K, V) bool)
	Descend(from K, yield func(K, V) bool)
}

// NewMap returns an empty map.
func NewMap[K cmp.Ordered, V any]() Map[K, V] { return new(btree.Map[K, V]) }

// Copy returns a copy of m in constant time. It counts as a write to m.
func Copy[K cmp.Ordered, V any](m Map[K, V]) Map[K, V] { return m.(*btree.Map[K, V]).Copy() }
