package index

import (
	"math/bits"
	"slices"
)

// Freeze returns a copy-on-write snapshot in constant time. Another goroutine may encode the
// snapshot while s changes.
func (s *IDSet) Freeze() IDSet {
	s.sharedWithSnapshot = true
	return *s
}

// writableBlock returns the i-th block, after copying its ids if a frozen copy shares them. The
// slice of blocks must not be shared.
func (s *IDSet) writableBlock(i int) *idBlock {
	b := &s.sortedBlocks[i]
	if b.sharedWithSnapshot {
		b.copyIDs()
	}
	return b
}

func (b *idBlock) copyIDs() {
	if b.bits != nil {
		b.bits = new(*b.bits)
	}
	b.sortedOffsets = slices.Clone(b.sortedOffsets)
	b.sharedWithSnapshot = false
}

// unshareBlocks copies the slice of blocks after a Freeze. The ids of each block are copied later,
// when they change.
func (s *IDSet) unshareBlocks() {
	s.sortedBlocks = slices.Clone(s.sortedBlocks)
	for i := range s.sortedBlocks {
		s.sortedBlocks[i].sharedWithSnapshot = true
	}
	s.sharedWithSnapshot = false
}

// Encode writes the set.
func (s *IDSet) Encode(e *Encoder) {
	var mask BlockMask
	for i := range s.sortedBlocks {
		b := &s.sortedBlocks[i]
		b.copyToBitmap(&mask)
		encodeBlock(e, b.idHighBits, &mask)
	}
	e.Len(0)
}

func encodeBlock(e *Encoder, base uint64, mask *BlockMask) {
	n := 0
	for _, word := range mask {
		n += bits.OnesCount64(word)
	}
	if n == 0 {
		return
	}
	e.Len(n)
	e.Uvarint(base)
	for w, word := range mask {
		if n > maxListIDs {
			e.uint64(word)
			continue
		}
		for ; word != 0; word &= word - 1 {
			e.uint16(uint16(64*w + bits.TrailingZeros64(word)))
		}
	}
}

// DecodeIDSet reads a set that [IDSet.Encode] has written.
func DecodeIDSet(d *Decoder) (s IDSet) {
	for n := d.Uvarint(); n != 0; n = d.Uvarint() {
		b := idBlock{idHighBits: d.Uvarint(), n: int32(n)}
		if n > maxListIDs {
			b.bits = new(BlockMask)
			for w := range b.bits {
				b.bits[w] = d.uint64()
			}
		} else {
			b.sortedOffsets = make([]uint16, n)
			for i := range b.sortedOffsets {
				b.sortedOffsets[i] = d.uint16()
			}
		}
		s.sortedBlocks = append(s.sortedBlocks, b)
		s.n += int(n)
	}
	return s
}
