package packed

// A million delayed tasks can become due in one second, and their order on disk is random. Reading
// and rewriting each of them would be too slow, so this file avoids both:
//   - To make a packed task ready, Store.Mark only sets a bit in its location. Every later read
//     sees that bit, and applies the change to the decoded task.
//   - To update its indexes, the state machine usually needs only values that many tasks have in
//     common. The store keeps these in memory as the task's outline (see Format.Outline).

// These bits of location.offsetAndFlags hold flags. They are free because an item's offset in its
// block is always below BlockBytes.
const (
	// pendingChangeBit is set if Store.Mark was called for the item. Local snapshots store this bit.
	pendingChangeBit = 1 << 31
	// indexesCacheableBit caches the result of Format.IsSimple for the item. Local snapshots do not store
	// this bit.
	indexesCacheableBit = 1 << 30
	// internedOutlineIDMask selects the bits that hold the number of the item's Format.Outline in
	// packingState.outlineInterner, or 0. Local snapshots do not store these bits.
	internedOutlineIDMask = indexesCacheableBit - BlockBytes
)

const maxInternedOutlines = internedOutlineIDMask / BlockBytes

// offset returns where the item's head starts in its block.
func (loc location) offset() uint32 { return loc.offsetAndFlags % BlockBytes }

// internedOutlineID returns the number under which packingState.outlineInterner has interned the result of
// Format.Outline for this item, or 0 if there is none.
func (loc location) internedOutlineID() uint32 {
	return loc.offsetAndFlags & internedOutlineIDMask / BlockBytes
}

// isMarked reports whether Store.Mark was called for the item.
func (loc location) isMarked() bool { return loc.offsetAndFlags&pendingChangeBit != 0 }

// Outline reports whether an item is packed. If so, it also returns the value that Format.Outline
// returned for the item, without reading the item. The item must exist. The value can be nil for
// any item, because a store retains only a limited number of distinct values.
func (s *itemStore[T]) Outline(id uint64) (o any, packed bool) {
	i, _ := s.findPage(id >> pageIDBits)
	loc, packed := s.pages[i].locations.get(uint8(id))
	if n := loc.internedOutlineID(); n > 0 {
		o = s.packing.outlineInterner.Value(n)
	}
	return o, packed
}

// Mark changes an item that is packed in a block, without rewriting the block. It only sets a flag,
// which makes every later read call Format.ApplyMark on the decoded item.
func (s *itemStore[T]) Mark(id uint64) {
	s.cache.evict(id)
	locations := &s.pageFor(id).locations
	loc := &locations.items[locations.occupiedSlots.countSetBitsBelow(uint8(id))]
	s.packing.outlineInterner.Release(loc.internedOutlineID())
	loc.offsetAndFlags = loc.offsetAndFlags&^internedOutlineIDMask | pendingChangeBit
}
