package index

import (
	"iter"
	"math"
	"math/bits"
)

// Key is the sort key of a task (S9): priority, then time, then id. Where only times matter,
// all priorities are 0. No task has id 0.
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

// Sorted is a list of tasks by their sort keys. Tasks that are submitted, start or end
// together have the same time and neighbouring ids, so up to 32 of them share one bucket: most
// changes set a bit in the last bucket or clear one in the first. The zero value is ready for use.
type Sorted struct {
	lowest idBucket    // the first one; without ids: the list is empty
	rest   *bucketList // the others; nil until used
	n      int
}

// idBucket is a bitmap of the ids from bucketIDs*base on that have the same priority and time. It is in
// the list while it is not empty.
type idBucket struct {
	priority int32
	ids      uint32
	at       int64
	base     uint64
}

const bucketIDs = 32

// bucketOf returns a bucket with one task.
func bucketOf(p Key) idBucket {
	return idBucket{priority: p.Priority, ids: 1 << (p.ID % bucketIDs), at: p.At, base: p.ID / bucketIDs}
}

func (b *idBucket) before(t *idBucket) bool {
	return Key{b.priority, b.at, b.base}.Before(Key{t.priority, t.at, t.base})
}

// same reports whether both have the same place in a list.
func (b *idBucket) same(t *idBucket) bool {
	return b.base == t.base && b.at == t.at && b.priority == t.priority
}

// key returns the sort key of the id with this bit.
func (b *idBucket) key(bit int) Key {
	return Key{b.priority, b.at, bucketIDs*b.base + uint64(bit)}
}

// Len returns the number of tasks.
func (s *Sorted) Len() int { return s.n }

// Add adds a task; it may be there already.
func (s *Sorted) Add(p Key) {
	b, into := bucketOf(p), &s.lowest
	switch {
	case s.n == 0:
		s.lowest, s.n = b, 1
		return
	case b.same(into):
	default:
		if s.rest == nil {
			s.rest = new(bucketList)
		}
		if b.before(into) {
			s.lowest, b = b, s.lowest
		}
		into = s.rest.ensure(&b)
	}
	if into.ids&b.ids == 0 {
		into.ids |= b.ids
		s.n++
	}
}

// Remove removes a task; it may be missing.
func (s *Sorted) Remove(p Key) {
	switch b := bucketOf(p); {
	case !b.same(&s.lowest):
		if s.rest.remove(&b) {
			s.n--
		}
	case s.lowest.ids&b.ids != 0:
		s.n--
		if s.lowest.ids &^= b.ids; s.lowest.ids == 0 && s.n > 0 {
			s.lowest = s.rest.takeFirst()
		}
	}
}

// First returns the first key; its id is 0 if there is none.
func (s *Sorted) First() (p Key, ok bool) {
	if s.n == 0 {
		return Key{}, false
	}
	return s.lowest.key(bits.TrailingZeros32(s.lowest.ids)), true
}

// FirstWithPriority returns the first key with that priority.
func (s *Sorted) FirstWithPriority(priority int32) (p Key, ok bool) {
	p, ok = s.First()
	if ok && p.Priority > priority {
		p, ok = s.Next(Key{Priority: priority, At: math.MinInt64})
	}
	return p, ok && p.Priority == priority
}

// Last returns the last key; there must be one.
func (s *Sorted) Last() Key {
	b := &s.lowest
	if !s.rest.empty() {
		b = s.rest.last()
	}
	return b.key(bits.Len32(b.ids) - 1)
}

// From yields the keys from p on. The list must not change meanwhile.
func (s *Sorted) From(p Key) iter.Seq[Key] {
	return func(yield func(Key) bool) {
		if s.n == 0 {
			return
		}
		each := func(b *idBucket) bool {
			for left := b.ids; left != 0; left &= left - 1 {
				if it := b.key(bits.TrailingZeros32(left)); !it.Before(p) && !yield(it) {
					return false
				}
			}
			return true
		}
		if b := bucketOf(p); s.lowest.before(&b) || each(&s.lowest) {
			s.rest.ascend(&b, each)
		}
	}
}

// Next returns the first key from p on.
func (s *Sorted) Next(p Key) (found Key, ok bool) {
	if first, some := s.First(); !some || !first.Before(p) {
		return first, some
	}
	if s.n == 1 {
		return Key{}, false
	}
	for found = range s.From(p) {
		return found, true
	}
	return Key{}, false
}

// NextPriority returns the first key with a lower priority than p.
func (s *Sorted) NextPriority(p Key) (Key, bool) {
	if p.Priority == math.MinInt32 {
		return Key{}, false
	}
	return s.Next(Key{Priority: p.Priority - 1, At: math.MinInt64})
}

// Before orders two lists that are not empty by their first buckets.
func (s *Sorted) Before(t *Sorted) bool { return s.lowest.before(&t.lowest) }

// Free releases the memory of an empty list.
func (s *Sorted) Free() { s.rest = nil }
