package index

import (
	"cmp"
	"slices"
)

// IDList is a sorted list of ids that are mostly added at the end and removed from the front. It
// takes 2 bytes for each id, and one allocation for each range of 65,536 ids. The zero value is
// ready for use.
//
// An IDSet takes less memory for dense ids. An IDList is the better choice when millions of ids are
// divided among many containers, because IDSets would then allocate many short slices and keep the
// garbage collector busy.
type IDList struct {
	ranges []idRange // sorted by highBits; no range is empty
	// sharedWithSnapshot is set while a copy-on-write snapshot may also use the ranges slice.
	sharedWithSnapshot bool
}

// idRange holds the ids that differ only in their lowest rangeBits bits.
type idRange struct {
	highBits uint64   // the bits that all ids in the range have in common
	lowBits  []uint16 // sorted
	// sharedWithSnapshot is set while a copy-on-write snapshot may also use the lowBits slice.
	sharedWithSnapshot bool
}

const rangeBits = 16

func (r *idRange) id(low uint16) uint64 { return r.highBits<<rangeBits | uint64(low) }

// find returns the index of a value in r.lowBits, or the index at which to insert it.
func (r *idRange) find(low uint16) (at int, ok bool) {
	switch n := len(r.lowBits); {
	case n == 0 || r.lowBits[n-1] < low:
		return n, false
	case r.lowBits[0] == low:
		return 0, true
	}
	return slices.BinarySearch(r.lowBits, low)
}

// find returns the index of the range that covers an id, or the index at which to insert that
// range.
func (l *IDList) find(id uint64) (i int, ok bool) {
	base := id >> rangeBits
	switch n := len(l.ranges); {
	case n == 0 || l.ranges[0].highBits == base:
		return 0, n > 0
	case l.ranges[n-1].highBits == base:
		return n - 1, true
	}
	return slices.BinarySearchFunc(l.ranges, base, func(r idRange, base uint64) int { return cmp.Compare(r.highBits, base) })
}

// Add adds an id, unless it is already present.
func (l *IDList) Add(id uint64) {
	l.unshareRanges()
	i, ok := l.find(id)
	if !ok {
		l.ranges = slices.Insert(l.ranges, i, idRange{highBits: id >> rangeBits})
	}
	r := &l.ranges[i]
	if at, ok := r.find(uint16(id)); !ok {
		r.unshareIDs()
		r.lowBits = slices.Insert(r.lowBits, at, uint16(id))
	}
}

// Remove removes an id, if it is present.
func (l *IDList) Remove(id uint64) {
	i, ok := l.find(id)
	if !ok {
		return
	}
	at, ok := l.ranges[i].find(uint16(id))
	if !ok {
		return
	}
	l.unshareRanges()
	switch r := &l.ranges[i]; {
	case len(r.lowBits) == 1:
		l.ranges = slices.Delete(l.ranges, i, i+1)
	case at == 0:
		r.lowBits = r.lowBits[1:]
	default:
		r.unshareIDs()
		r.lowBits = slices.Delete(r.lowBits, at, at+1)
	}
}

// First returns the smallest id.
func (l *IDList) First() (id uint64, ok bool) {
	if len(l.ranges) == 0 {
		return 0, false
	}
	r := &l.ranges[0]
	return r.id(r.lowBits[0]), true
}

// All yields the ids in ascending order. The list must not change during the iteration.
func (l *IDList) All(yield func(id uint64) bool) {
	for _, r := range l.ranges {
		for _, low := range r.lowBits {
			if !yield(r.id(low)) {
				return
			}
		}
	}
}
