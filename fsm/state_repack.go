package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A packed block retains the bytes of items that were changed or deleted. To reclaim that space, or
// to erase those bytes, a master repacks the block's live items. Repacking has no observable
// effect.

// StaleBlock identifies a block that is worth repacking. It does not keep the block alive.
type StaleBlock struct {
	number      uint32
	store       storeKind
	livePercent int // percentage of the block's items that are still live
}

// StaleBlocks returns the blocks that contain dead items, emptiest first. They are followed by the
// blocks in memory, if a full disk has left too many of them there.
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

// Repack rewrites those of the given blocks that are still stale, and packs all records. The caller
// must hold the write lock. A block that cannot be read stays in place, and Repack returns its
// error.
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
