package packed

import (
	"math/bits"
	"slices"
)

// pageBits has a bit for each of the 256 ids of a page.
type pageBits [idsPerPage / 64]uint64

func (p *pageBits) has(i uint8) bool { return p[i/64]>>(i%64)&1 != 0 }
func (p *pageBits) set(i uint8)      { p[i/64] |= 1 << (i % 64) }
func (p *pageBits) clear(i uint8)    { p[i/64] &^= 1 << (i % 64) }

// rank counts the set bits below i.
func (p *pageBits) rank(i uint8) int {
	n := bits.OnesCount64(p[i/64] & (1<<(i%64) - 1))
	for _, word := range p[:i/64] {
		n += bits.OnesCount64(word)
	}
	return n
}

// sparseArray is an array of 256 slots that takes memory only for the slots in use, so that a task
// that outlives its neighbours does not pin their memory.
type sparseArray[T any] struct {
	used  pageBits
	items []T // in the order of their slots
}

func (s *sparseArray[T]) get(i uint8) (item T, ok bool) {
	if !s.used.has(i) {
		return item, false
	}
	return s.items[s.used.rank(i)], true
}

// set stores an item in a slot, and returns the slot's previous item, if any.
func (s *sparseArray[T]) set(i uint8, item T) (old T, ok bool) {
	pos := s.used.rank(i)
	if s.used.has(i) {
		old = s.items[pos]
		s.items[pos] = item
		return old, true
	}
	s.used.set(i)
	s.items = append(s.items, item)
	if pos < len(s.items)-1 {
		copy(s.items[pos+1:], s.items[pos:])
		s.items[pos] = item
	}
	return old, false
}

// remove empties a slot, and returns the slot's item, if any.
func (s *sparseArray[T]) remove(i uint8) (item T, ok bool) {
	if !s.used.has(i) {
		return item, false
	}
	pos := s.used.rank(i)
	s.used.clear(i)
	item = s.items[pos]
	if pos == 0 { // the oldest items are usually removed first
		clear(s.items[:1])
		s.items = s.items[1:]
	} else {
		s.items = slices.Delete(s.items, pos, pos+1)
	}
	switch len(s.items) {
	case 0:
		s.items = nil
	case idsPerPage / 4, idsPerPage / 32:
		s.items = slices.Clone(s.items)
	}
	return item, true
}

// all yields the slots in use, in order.
func (s *sparseArray[T]) all(yield func(i uint8, item T) bool) {
	pos := 0
	for w, word := range s.used {
		for ; word != 0; word &= word - 1 {
			if !yield(uint8(64*w+bits.TrailingZeros64(word)), s.items[pos]) {
				return
			}
			pos++
		}
	}
}

func (s *sparseArray[T]) clone() sparseArray[T] { return sparseArray[T]{s.used, slices.Clone(s.items)} }
