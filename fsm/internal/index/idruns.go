package index

import "math/bits"

// The parts of IDSet that searches and sweeps need, beside adding and removing.

// Block writes the block with this number as a bitmap, if the set has it.
func (s *IDSet) Block(base uint64, m *BlockMask) bool {
	i, ok := s.find(base)
	if ok {
		s.blocks[i].writeMask(m)
	}
	return ok
}

// First returns the least id.
func (s *IDSet) First() (id uint64, ok bool) {
	for id := range s.From(0) {
		return id, true
	}
	return 0, false
}

// Append adds a whole block above all others.
func (s *IDSet) Append(base uint64, m *BlockMask) {
	n := 0
	for _, word := range m {
		n += bits.OnesCount64(word)
	}
	if n == 0 {
		return
	}
	b := idBlock{base: base, n: int32(n), bits: m}
	if n <= maxListIDs/2 {
		b.convertToList()
	} else {
		c := *m
		b.bits = &c
	}
	if s.shared {
		s.unshareBlocks()
	}
	s.blocks = append(s.blocks, b)
	s.n += n
}

// Clone returns a deep copy.
func (s *IDSet) Clone() *IDSet {
	out := &IDSet{n: s.n, blocks: make([]idBlock, len(s.blocks))}
	for i, b := range s.blocks {
		b.copyIDs()
		out.blocks[i] = b
	}
	return out
}

// Runs encodes the set as alternating numbers: how many ids are not in it, from 0 on, then how
// many are, and so on.
func (s *IDSet) Runs() (out []uint64) {
	end := uint64(0) // of the last run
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

// IDSetFromRuns is the inverse. It is ok only for what runs returns for ids from 1 to last.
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
