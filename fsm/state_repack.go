package fsm

import (
	"cmp"
	"slices"

	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// Tasks, idempotency keys and blob chunks are stored in immutable encoded blocks. A block therefore
// still contains the old bytes of an item that was changed or deleted. To reclaim that space, or to
// erase those bytes, a master rewrites the block's live items into new blocks. This is called
// repacking, and has no observable effect.

// StaleBlock identifies a storage block that is worth rewriting, usually because it contains
// changed or deleted items. It does not keep the block alive.
type StaleBlock struct {
	number      uint32
	store       storeKind
	livePercent int // percentage of the block's items that are still live
}

// StaleBlocks returns the storage blocks that contain changed or deleted items, starting with the
// block that has the lowest share of live items. If a full disk has left too many blocks in memory,
// those follow at the end.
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

// Repack rewrites the given storage blocks to drop their changed and deleted items, and skips any
// block that no longer needs it. It then encodes into blocks all records that are not in one yet. A
// block that cannot be read stays in place, and Repack returns its error. The caller must hold the
// write lock.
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
