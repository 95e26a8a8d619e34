package packed

import "github.com/taskraft/taskraft/fsm/internal/base"

// A block is immutable, so it still contains the bytes of items that have since been replaced or
// deleted. Compaction moves the remaining items out of the block and frees it. That reclaims the
// space, and erases the outdated bytes.

// compactBlock frees a block by decoding its live items and storing them as Go values. The items are
// later packed into new blocks.
func (s *itemStore[T]) compactBlock(blockNumber uint32) error {
	items, err := s.sharedReader.listItems(s.blocks[blockNumber])
	if err != nil {
		return err
	}
	for _, it := range items {
		i, ok := s.findPage(it.id >> pageIDBits)
		if !ok {
			continue
		}
		if loc, ok := s.pages[i].locations.get(uint8(it.id)); ok && loc.block == blockNumber && loc.offset() == it.offset {
			item, err := s.unpack(s.sharedReader, it.id, loc, WithPayload)
			if err != nil {
				return err
			}
			s.Set(it.id, item)
		}
	}
	return nil
}

// isWorthCompacting reports whether a block has items that have been replaced or deleted, or is in memory
// only because the disk was full.
func (p *packingState) isWorthCompacting(b *block) bool {
	if b == nil {
		return false
	}
	return b.liveCount < b.itemCount || (b.diskReader == nil && p.shouldWriteBlocksToDisk(b.class, p.memoryBytes[b.class]-2*base.MaxPayload))
}

// StaleBlocks yields the number of each block that is worth compacting, and the percentage of its items that are live.
func (s *itemStore[T]) StaleBlocks(yield func(number uint32, livePercent int) bool) {
	for number, b := range s.blocks {
		if s.packing.isWorthCompacting(b) && !yield(uint32(number), 100*int(b.liveCount)/int(b.itemCount)) {
			return
		}
	}
}

// CompactIfStale compacts the block with this number, if that is still worthwhile (see
// StaleBlocks). It decodes the block's remaining items, stores them as Go values, and frees the
// block. A block that cannot be read is not freed.
func (s *itemStore[T]) CompactIfStale(number uint32) error {
	if int(number) >= len(s.blocks) || !s.packing.isWorthCompacting(s.blocks[number]) {
		return nil
	}
	return s.compactBlock(number)
}
