package index

import (
	"iter"
	"math"
	"math/bits"
)

// Key is the sort key of a task. Keys sort by descending priority, then by time, then by id, which
// is the order in which ready tasks must start (S9). A list that is sorted by time alone uses
// priority 0 for all keys. No task has id 0.
type Key struct {
	Priority int32
	At       int64
	ID       uint64
}

// Before reports whether a sorts before b.
func (a Key) Before(b Key) bool {
	if a.Priority != b.Priority {
		return a.Priority > b.Priority
	}
	if a.At != b.At {
		return a.At < b.At
	}
	return a.ID < b.ID
}

// Sorted is a list of tasks, sorted by Key. Tasks that are submitted, start or finish together have
// the same time and adjacent ids, so up to 32 of them share one bucket. Most changes then only set
// a bit in the last bucket or clear a bit in the first. The zero value is ready for use.
type Sorted struct {
	firstBucket  idBucket    // has no ids only if the list is empty
	laterBuckets *bucketList // all buckets after firstBucket; nil until needed
	n            int
}

// idBucket is a bitmap of tasks that have the same priority and time. It covers idsPerBucket
// consecutive ids, starting at idHighBits*idsPerBucket. A bucket is removed from its list when it
// becomes empty.
type idBucket struct {
	priority   int32
	idBitmap   uint32
	at         int64
	idHighBits uint64
}

const idsPerBucket = 32

// newBucket returns a bucket that contains only the task with this key.
func newBucket(key Key) idBucket {
	return idBucket{priority: key.Priority, idBitmap: 1 << (key.ID % idsPerBucket), at: key.At, idHighBits: key.ID / idsPerBucket}
}

func (b *idBucket) before(t *idBucket) bool {
	return Key{b.priority, b.at, b.idHighBits}.Before(Key{t.priority, t.at, t.idHighBits})
}

// hasSameKey reports whether two buckets have the same priority and time, and cover the same range
// of ids.
func (b *idBucket) hasSameKey(t *idBucket) bool {
	return b.idHighBits == t.idHighBits && b.at == t.at && b.priority == t.priority
}

// key returns the sort key of the task that a bit of the bucket stands for.
func (b *idBucket) key(bit int) Key {
	return Key{b.priority, b.at, idsPerBucket*b.idHighBits + uint64(bit)}
}

// Len returns the number of tasks.
func (s *Sorted) Len() int { return s.n }

// Add adds a task, unless it is already present.
func (s *Sorted) Add(key Key) {
	b, into := newBucket(key), &s.firstBucket
	switch {
	case s.n == 0:
		s.firstBucket, s.n = b, 1
		return
	case b.hasSameKey(into):
	default:
		if s.laterBuckets == nil {
			s.laterBuckets = new(bucketList)
		}
		if b.before(into) {
			s.firstBucket, b = b, s.firstBucket
		}
		into = s.laterBuckets.findOrInsert(&b)
	}
	if into.idBitmap&b.idBitmap == 0 {
		into.idBitmap |= b.idBitmap
		s.n++
	}
}

// Remove removes a task, if it is present.
func (s *Sorted) Remove(key Key) {
	switch b := newBucket(key); {
	case !b.hasSameKey(&s.firstBucket):
		if s.laterBuckets.remove(&b) {
			s.n--
		}
	case s.firstBucket.idBitmap&b.idBitmap != 0:
		s.n--
		s.firstBucket.idBitmap &^= b.idBitmap
		if s.firstBucket.idBitmap == 0 && s.n > 0 {
			s.firstBucket = s.laterBuckets.popFirst()
		}
	}
}

// First returns the first key. If the list is empty, it returns the zero Key and false.
func (s *Sorted) First() (key Key, ok bool) {
	if s.n == 0 {
		return Key{}, false
	}
	return s.firstBucket.key(bits.TrailingZeros32(s.firstBucket.idBitmap)), true
}

// FirstWithPriority returns the first key with that priority.
func (s *Sorted) FirstWithPriority(priority int32) (key Key, ok bool) {
	key, ok = s.First()
	if ok && key.Priority > priority {
		key, ok = s.Next(Key{Priority: priority, At: math.MinInt64})
	}
	return key, ok && key.Priority == priority
}

// Last returns the last key. The list must not be empty.
func (s *Sorted) Last() Key {
	b := &s.firstBucket
	if !s.laterBuckets.isEmpty() {
		b = s.laterBuckets.last()
	}
	return b.key(bits.Len32(b.idBitmap) - 1)
}

// From yields the keys that do not sort before from, in order. The list must not change during the
// iteration.
func (s *Sorted) From(from Key) iter.Seq[Key] {
	return func(yield func(Key) bool) {
		if s.n == 0 {
			return
		}
		yieldBucket := func(b *idBucket) bool {
			for remaining := b.idBitmap; remaining != 0; remaining &= remaining - 1 {
				if key := b.key(bits.TrailingZeros32(remaining)); !key.Before(from) && !yield(key) {
					return false
				}
			}
			return true
		}
		if b := newBucket(from); s.firstBucket.before(&b) || yieldBucket(&s.firstBucket) {
			s.laterBuckets.ascend(&b, yieldBucket)
		}
	}
}

// Next returns the first key that does not sort before from.
func (s *Sorted) Next(from Key) (found Key, ok bool) {
	if first, nonEmpty := s.First(); !nonEmpty || !first.Before(from) {
		return first, nonEmpty
	}
	if s.n == 1 {
		return Key{}, false
	}
	for found = range s.From(from) {
		return found, true
	}
	return Key{}, false
}

// NextPriority returns the first key whose priority is lower than that of key.
func (s *Sorted) NextPriority(key Key) (Key, bool) {
	if key.Priority == math.MinInt32 {
		return Key{}, false
	}
	return s.Next(Key{Priority: key.Priority - 1, At: math.MinInt64})
}

// Before reports whether the first bucket of s sorts before that of t. Neither list may be empty.
func (s *Sorted) Before(t *Sorted) bool { return s.firstBucket.before(&t.firstBucket) }

// Free releases the memory of an empty list.
func (s *Sorted) Free() { s.laterBuckets = nil }
