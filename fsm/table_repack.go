package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A block keeps the bytes of the items that have left it. To get their space back, or to erase them, a master
// repacks the other items. Nothing that can be observed changes.

// StaleBlock names a block that is worth repacking. It does not keep the block.
type StaleBlock struct {
	number      uint32
	store       storeKind
	livePercent int // the percentage of its items that are still in it
}

// StaleBlocks returns the blocks that items have left, emptiest first. The blocks in memory follow if there are too
// many of them, because the disk had no room.
func (m *Machine) StaleBlocks() []StaleBlock {
	var list []StaleBlock
	for kind, s := range m.stores() {
		for number, live := range s.StaleBlocks {
			list = append(list, StaleBlock{number, storeKind(kind), live})
		}
	}
	slices.SortStableFunc(list, func(a, b StaleBlock) int { return cmp.Compare(a.livePercent, b.livePercent) })
	return list
}

// Repack replaces those of the blocks that are still stale, and packs all records. It needs the write lock. A
// block that cannot be read stays, and is reported.
func (m *Machine) Repack(blocks []StaleBlock) (err error) {
	m.setStoresExclusive(true)
	defer m.setStoresExclusive(false)
	for _, b := range blocks {
		err = cmp.Or(m.stores()[b.store].CompactIfStale(b.number), err)
	}
	for class := range packed.NumClasses {
		for _, s := range m.stores() {
			s.PackAll(class)
		}
	}
	return err
}
