package packed

import (
	"math/bits"
	"slices"
)

// pageBitmap has a bit for each of the 256 ids of a page.
type pageBitmap [idsPerPage / 64]uint64

func (p *pageBitmap) has(i uint8) bool { return p[i/64]>>(i%64)&1 != 0 }
func (p *pageBitmap) set(i uint8)      { p[i/64] |= 1 << (i % 64) }
func (p *pageBitmap) clear(i uint8)    { p[i/64] &^= 1 << (i % 64) }

// countSetBitsBelow returns how many of the bits below bit i are set.
func (p *pageBitmap) countSetBitsBelow(i uint8) int {
	n := bits.OnesCount64(p[i/64] & (1<<(i%64) - 1))
	for _, word := range p[:i/64] {
		n += bits.OnesCount64(word)
	}
	return n
}

// sparseArray is an array of 256 slots that takes memory only for the slots in use, so that a task
// that outlives its neighbours does not pin their memory.
type sparseArray[T any] struct {
	occupiedSlots pageBitmap
	items         []T // in the order of their slots
}

func (s *sparseArray[T]) get(i uint8) (item T, ok bool) {
	if !s.occupiedSlots.has(i) {
		return item, false
	}
	return s.items[s.occupiedSlots.countSetBitsBelow(i)], true
}

// set stores an item in a slot, and returns the slot's previous item, if any.
func (s *sparseArray[T]) set(i uint8, item T) (old T, ok bool) {
	pos := s.occupiedSlots.countSetBitsBelow(i)
	if s.occupiedSlots.has(i) {
		old = s.items[pos]
		s.items[pos] = item
		return old, true
	}
	s.occupiedSlots.set(i)
	s.items = append(s.items, item)
	if pos < len(s.items)-1 {
		copy(s.items[pos+1:], s.items[pos:])
		s.items[pos] = item
	}
	return old, false
}

// remove empties a slot, and returns the slot's item, if any.
func (s *sparseArray[T]) remove(i uint8) (item T, ok bool) {
	if !s.occupiedSlots.has(i) {
		return item, false
	}
	pos := s.occupiedSlots.countSetBitsBelow(i)
	s.occupiedSlots.clear(i)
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
	for w, word := range s.occupiedSlots {
		for ; word != 0; word &= word - 1 {
			if !yield(uint8(64*w+bits.TrailingZeros64(word)), s.items[pos]) {
				return
			}
			pos++
		}
	}
}

func (s *sparseArray[T]) clone() sparseArray[T] {
	return sparseArray[T]{s.occupiedSlots, slices.Clone(s.items)}
}
