package fsm

import (
	"cmp"
	"slices"
)

// A block keeps the bytes of the items that have left it. To get their space back, or to erase them, a master
// repacks the other items. Nothing that can be observed changes.

// StaleBlock names a block that is worth repacking. It does not keep the block.
type StaleBlock struct {
	number   uint32
	requests bool
	live     int // the percentage of its items that are still in it
}

// StaleBlocks returns the blocks that items have left, emptiest first. The blocks in memory follow if there are too
// many of them, because the disk had no room.
func (m *Machine) StaleBlocks() []StaleBlock {
	list := m.requests.appendStale(m.tasks.appendStale(nil, false), true)
	slices.SortStableFunc(list, func(a, b StaleBlock) int { return cmp.Compare(a.live, b.live) })
	return list
}

func (s *store[T, F]) appendStale(list []StaleBlock, requests bool) []StaleBlock {
	for number, b := range s.blocks {
		if s.packer.stale(b) {
			list = append(list, StaleBlock{uint32(number), requests, 100 * int(b.live) / int(b.items)})
		}
	}
	return list
}

func (k *packer) stale(b *block) bool {
	return b != nil && (b.live < b.items || b.piece == nil && k.spills(b.class, k.inMemory[b.class]-2*MaxPayload))
}

// Repack replaces those of the blocks that are still stale, and packs all records. It needs the write lock. A
// block that cannot be read stays, and is reported.
func (m *Machine) Repack(blocks []StaleBlock) (err error) {
	m.holdStores(true)
	defer m.holdStores(false)
	for _, b := range blocks {
		if b.requests {
			err = cmp.Or(m.requests.repack(b.number), err)
		} else {
			err = cmp.Or(m.tasks.repack(b.number), err)
		}
	}
	for class := range blockClasses {
		m.tasks.packDownTo(class, 0)
		m.requests.packDownTo(class, 0)
	}
	return err
}

func (s *store[T, F]) repack(number uint32) error {
	if int(number) >= len(s.blocks) || !s.packer.stale(s.blocks[number]) {
		return nil
	}
	return s.compact(number)
}
