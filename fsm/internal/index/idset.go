package index

import (
	"math/bits"
	"slices"
)

// IDSet is a compact set of task ids. Ids are dense, so the set stores each block of 4,096 ids as
// either a short sorted list or a bitmap. A set of a million consecutive ids takes 140 KiB, and a
// set of one id takes 60 bytes. Adding or removing an id costs about as much as finding its block
// in the sorted list of blocks.
type IDSet struct {
	sortedBlocks []idBlock // in ascending order of ids; only the last block may be empty
	n            int
	recentBlock  int32 // cached index of the most recently changed block
	// sharedWithSnapshot is set while a copy-on-write snapshot may also use the sortedBlocks slice.
	sharedWithSnapshot bool
}

const (
	BlockIDs   = 4096 // how many ids a block covers
	BlockBits  = 12   // how many low bits of an id are its offset in its block
	maxListIDs = 128

	blockWords = BlockIDs / 64
)

// idBlock holds a set's ids from one block of BlockIDs consecutive ids. The block starts at
// idHighBits*BlockIDs, and the methods of IDSet call idHighBits the block's base. Each id is stored
// as its offset from the start of the block. The offsets are in the bitmap b.bits or, if that is
// nil, in b.sortedOffsets.
type idBlock struct {
	idHighBits uint64
	n          int32
	// sharedWithSnapshot is set while a copy-on-write snapshot may also use the block's list or
	// bitmap of offsets.
	sharedWithSnapshot bool
	sortedOffsets      []uint16 // has at most maxListIDs elements
	bits               *BlockMask
}

// BlockMask has a bit for each id of a block.
type BlockMask [blockWords]uint64

func (m *BlockMask) has(i uint16) bool { return m[i/64]&(1<<(i%64)) != 0 }

// Len returns the number of ids.
func (s *IDSet) Len() int {
	if s == nil {
		return 0
	}
	return s.n
}

// find returns the index of the block with this base, or the index at which to insert it. It tries
// the last block first, because new ids are the greatest.
func (s *IDSet) find(base uint64) (int, bool) {
	if n := len(s.sortedBlocks); n == 0 || s.sortedBlocks[n-1].idHighBits < base {
		return n, false
	} else if s.sortedBlocks[n-1].idHighBits == base {
		return n - 1, true
	}
	// A large set usually has consecutive blocks, so try to compute the index from the first
	// block's base before searching.
	if i := base - s.sortedBlocks[0].idHighBits; i < uint64(len(s.sortedBlocks)) && s.sortedBlocks[i].idHighBits == base {
		return int(i), true
	}
	low, high := 0, len(s.sortedBlocks)
	for low < high {
		if mid := int(uint(low+high) / 2); s.sortedBlocks[mid].idHighBits < base {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low, s.sortedBlocks[low].idHighBits == base
}

// findCached is like find, but caches the index, because successive changes often affect the same
// block. It therefore counts as a write.
func (s *IDSet) findCached(base uint64) (int, bool) {
	if int(s.recentBlock) < len(s.sortedBlocks) && s.sortedBlocks[s.recentBlock].idHighBits == base {
		return int(s.recentBlock), true
	}
	// Check the first block without caching its index. Removals of old ids usually affect the first
	// block, and the cache should keep pointing to the block that receives new ids.
	if len(s.sortedBlocks) > 0 && s.sortedBlocks[0].idHighBits == base {
		return 0, true
	}
	i, ok := s.find(base)
	s.recentBlock = int32(i)
	return i, ok
}

// Has reports whether the set contains an id.
func (s *IDSet) Has(id uint64) bool {
	i, ok := s.find(id >> BlockBits)
	return ok && s.sortedBlocks[i].has(uint16(id%BlockIDs))
}

func (b *idBlock) has(i uint16) bool {
	if b.bits != nil {
		return b.bits.has(i)
	}
	_, ok := slices.BinarySearch(b.sortedOffsets, i)
	return ok
}

// Add adds an id, unless it is already present.
func (s *IDSet) Add(id uint64) {
	if s.sharedWithSnapshot {
		s.unshareBlocks()
	}
	base, offset := id>>BlockBits, uint16(id%BlockIDs)
	i, ok := s.findCached(base)
	if last := len(s.sortedBlocks) - 1; !ok && i > last && last >= 0 && s.sortedBlocks[last].n == 0 {
		i, s.recentBlock = last, int32(last)
		s.sortedBlocks[i].idHighBits = base
	} else if !ok {
		s.sortedBlocks = slices.Insert(s.sortedBlocks, i, idBlock{idHighBits: base})
	}
	b := s.writableBlock(i)
	if b.bits == nil {
		at := len(b.sortedOffsets)
		if at > 0 && b.sortedOffsets[at-1] >= offset {
			if at, ok = slices.BinarySearch(b.sortedOffsets, offset); ok {
				return
			}
		}
		if len(b.sortedOffsets) < maxListIDs {
			b.sortedOffsets = append(b.sortedOffsets, offset)
			if at < len(b.sortedOffsets)-1 {
				copy(b.sortedOffsets[at+1:], b.sortedOffsets[at:])
				b.sortedOffsets[at] = offset
			}
			b.n++
			s.n++
			return
		}
		b.convertToBitmap()
	}
	if !b.bits.has(offset) {
		b.bits[offset/64] |= 1 << (offset % 64)
		b.n++
		s.n++
	}
}

// Remove removes an id, if it is present.
func (s *IDSet) Remove(id uint64) {
	i, ok := s.findCached(id >> BlockBits)
	if !ok {
		return
	}
	if s.sharedWithSnapshot {
		s.unshareBlocks()
	}
	b, offset := s.writableBlock(i), uint16(id%BlockIDs)
	if b.bits != nil {
		if !b.bits.has(offset) {
			return
		}
		b.bits[offset/64] &^= 1 << (offset % 64)
	} else if len(b.sortedOffsets) > 1 && b.sortedOffsets[0] == offset {
		b.sortedOffsets = b.sortedOffsets[1:]
	} else {
		at, ok := slices.BinarySearch(b.sortedOffsets, offset)
		if !ok {
			return
		}
		b.sortedOffsets = slices.Delete(b.sortedOffsets, at, at+1)
	}
	b.n--
	s.n--
	switch {
	case b.n == 0 && i == len(s.sortedBlocks)-1: // keep the last block, so that the next block can reuse its memory
	case b.n == 0 && i == 0: // the common case: reslice instead of shifting thousands of blocks
		s.sortedBlocks[0] = idBlock{}
		s.sortedBlocks = s.sortedBlocks[1:]
	case b.n == 0:
		s.sortedBlocks = slices.Delete(s.sortedBlocks, i, i+1)
	// Convert a sparse bitmap back to a list. The set's first block is not converted, because it
	// will soon be deleted or refilled.
	case b.bits != nil && b.n <= maxListIDs/2 && i > 0:
		b.convertToList()
	}
}

func (b *idBlock) convertToBitmap() {
	b.bits = new(BlockMask)
	for _, offset := range b.sortedOffsets {
		b.bits[offset/64] |= 1 << (offset % 64)
	}
	b.sortedOffsets = nil
}

func (b *idBlock) convertToList() {
	b.sortedOffsets = make([]uint16, 0, b.n)
	for i, word := range b.bits {
		for ; word != 0; word &= word - 1 {
			b.sortedOffsets = append(b.sortedOffsets, uint16(64*i+bits.TrailingZeros64(word)))
		}
	}
	b.bits = nil
}

// copyToBitmap stores the block's ids in m as a bitmap.
func (b *idBlock) copyToBitmap(m *BlockMask) {
	if b.bits != nil {
		*m = *b.bits
		return
	}
	*m = BlockMask{}
	for _, offset := range b.sortedOffsets {
		m[offset/64] |= 1 << (offset % 64)
	}
}

// From yields the ids that are at least id, in ascending order. The set must not change during the
// iteration.
func (s *IDSet) From(id uint64) func(yield func(uint64) bool) {
	return func(yield func(uint64) bool) {
		if s == nil {
			return
		}
		i, _ := s.find(id >> BlockBits)
		var m BlockMask
		for ; i < len(s.sortedBlocks); i++ {
			b := &s.sortedBlocks[i]
			b.copyToBitmap(&m)
			for w, word := range m {
				for ; word != 0; word &= word - 1 {
					got := b.idHighBits<<BlockBits | uint64(64*w+bits.TrailingZeros64(word))
					if got >= id && !yield(got) {
						return
					}
				}
			}
		}
	}
}

// Blocks returns the number of blocks. The last block may be empty.
func (s *IDSet) Blocks() int { return len(s.sortedBlocks) }

// BlockBase returns the base of the i-th block, which is the first id that the block covers,
// divided by BlockIDs.
func (s *IDSet) BlockBase(i int) uint64 { return s.sortedBlocks[i].idHighBits }

// Lowest returns the smallest id, or 0 if the set is empty.
func (s *IDSet) Lowest() uint64 {
	for id := range s.From(0) {
		return id
	}
	return 0
}

// blockLen returns the number of ids in the block with this base. It updates the cached block
// index, so it must not run concurrently with other calls.
func (s *IDSet) blockLen(base uint64) int {
	if i, ok := s.findCached(base); ok {
		return int(s.sortedBlocks[i].n)
	}
	return 0
}
