package packed

// A million delayed tasks can become due in one second, and their order on disk is random. Reading
// and rewriting each of them would be too slow, so this file avoids both:
//   - To make a task in a block ready, Store.Mark only sets a bit in the in-memory reference to the
//     task (its location). Every later read sees that bit, and applies the change to the decoded
//     task.
//   - To update its indexes, the state machine usually needs only fields that many tasks have in
//     common, such as their options. The store keeps these fields in memory, and calls them the
//     task's outline (see Format.Outline).

// These bits of location.offsetAndFlags hold flags. They are free because an item's offset in its
// block is always below BlockBytes.
const (
	// pendingChangeBit means that the item has changed since it was encoded into its block, so
	// every read must call Format.ApplyMark on the decoded item. Store.Mark sets this bit, and
	// local snapshots store it.
	pendingChangeBit = 1 << 31
	// indexesCacheableBit means that the item's index entries can be cached with a snapshot, as
	// Format.IsSimple has reported. Local snapshots do not store this bit.
	indexesCacheableBit = 1 << 30
	// internedOutlineIDMask selects the bits that refer to the item's outline: the fields that it
	// has in common with many other items, and that stay in memory (see Format.Outline). The bits
	// hold the outline's number in packingState.outlineInterner, or 0 for none. Local snapshots do
	// not store these bits.
	internedOutlineIDMask = indexesCacheableBit - BlockBytes
)

const maxInternedOutlines = internedOutlineIDMask / BlockBytes

// offset returns where the item's encoded fields start in its block.
func (loc location) offset() uint32 { return loc.offsetAndFlags % BlockBytes }

// internedOutlineID returns the number under which the store has interned the item's outline, or 0
// if it has not. An outline holds the fields that many items have in common (see Format.Outline).
func (loc location) internedOutlineID() uint32 {
	return loc.offsetAndFlags & internedOutlineIDMask / BlockBytes
}

// isMarked reports whether Store.Mark was called for the item.
func (loc location) isMarked() bool { return loc.offsetAndFlags&pendingChangeBit != 0 }

// Outline reports whether an item is packed into a block. If so, it also returns the item's outline
// without reading the block. An outline holds the fields that many items have in common, such as
// the options of a task (see Format.Outline).
//
// The item must exist. The outline can be nil for any item, because a store retains only a limited
// number of distinct outlines.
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
