package index

import "math/bits"

// This file has the methods of IDSet that searches and bulk operations need.

// Block stores the block with this base in m as a bitmap, and reports whether the set has that
// block. If it does not, m is unchanged.
func (s *IDSet) Block(base uint64, m *BlockMask) bool {
	i, ok := s.find(base)
	if ok {
		s.sortedBlocks[i].copyToBitmap(m)
	}
	return ok
}

// First returns the smallest id.
func (s *IDSet) First() (id uint64, ok bool) {
	for id := range s.From(0) {
		return id, true
	}
	return 0, false
}

// Append adds the ids of a bitmap as a new block. base must be greater than the base of every
// existing block. The set does not retain m.
func (s *IDSet) Append(base uint64, m *BlockMask) {
	n := 0
	for _, word := range m {
		n += bits.OnesCount64(word)
	}
	if n == 0 {
		return
	}
	b := idBlock{idHighBits: base, n: int32(n), bits: m}
	if n <= maxListIDs/2 {
		b.convertToList()
	} else {
		c := *m
		b.bits = &c
	}
	if s.sharedWithSnapshot {
		s.unshareBlocks()
	}
	s.sortedBlocks = append(s.sortedBlocks, b)
	s.n += n
}

// Clone returns a deep copy.
func (s *IDSet) Clone() *IDSet {
	out := &IDSet{n: s.n, sortedBlocks: make([]idBlock, len(s.sortedBlocks))}
	for i, b := range s.sortedBlocks {
		b.copyIDs()
		out.sortedBlocks[i] = b
	}
	return out
}

// Runs returns the run-length encoding of the set. Starting at id 0, the numbers alternate between
// the length of a run of absent ids and the length of a run of present ids.
func (s *IDSet) Runs() (out []uint64) {
	end := uint64(0) // the first id after the previous run
	for id := range s.From(0) {
		if id == end && len(out) > 0 {
			out[len(out)-1]++
		} else {
			out = append(out, id-end, 1)
		}
		end = id + 1
	}
	return out
}

// IDSetFromRuns is the inverse of [IDSet.Runs]. It reports false unless runs is the encoding of a
// set whose ids are between 1 and maxID.
func IDSetFromRuns(runs []uint64, maxID uint64) (s *IDSet, ok bool) {
	s = new(IDSet)
	if len(runs)%2 != 0 {
		return s, false
	}
	id := uint64(0)
	for i := 0; i < len(runs); i += 2 {
		gap, n := runs[i], runs[i+1]
		if gap == 0 || n == 0 || gap > maxID || id > maxID-gap || n > maxID-gap-id+1 {
			return s, false
		}
		for id += gap; n > 0; n-- {
			s.Add(id)
			id++
		}
	}
	return s, true
}
