package index

// Bitmap is a set of dense ids that can be added in any order. It allocates a full bitmap for each
// block that has an id, so an IDSet is better for a long-lived set. The zero value is ready for
// use.
type Bitmap struct {
	blocks map[uint64]*BlockMask

	cachedBlockNumber uint64
	// cachedBlock is the element of blocks that the last successful lookup returned. Its key is
	// cachedBlockNumber. It is nil before the first successful lookup.
	cachedBlock *BlockMask
}

var emptyMask BlockMask

// block returns the bitmap of a block. If the block has no ids, it returns &emptyMask, which must
// not be changed.
func (m *Bitmap) block(base uint64) *BlockMask {
	if m.cachedBlock == nil || m.cachedBlockNumber != base {
		found := m.blocks[base]
		if found == nil {
			return &emptyMask
		}
		m.cachedBlock, m.cachedBlockNumber = found, base
	}
	return m.cachedBlock
}

// Add adds an id.
func (m *Bitmap) Add(id uint64) { m.addWord(id/64, 1<<(id%64)) }

// Has reports whether the set contains an id.
func (m *Bitmap) Has(id uint64) bool { return m.word(id/64)&(1<<(id%64)) != 0 }

// word returns the bits of the 64 ids that start at 64*n.
func (m *Bitmap) word(n uint64) uint64 { return m.block(n / blockWords)[n%blockWords] }

func (m *Bitmap) addWord(n, ids uint64) {
	b := m.block(n / blockWords)
	if b == &emptyMask {
		if m.blocks == nil {
			m.blocks = make(map[uint64]*BlockMask)
		}
		b = new(BlockMask)
		m.blocks[n/blockWords] = b
	}
	b[n%blockWords] |= ids
}
