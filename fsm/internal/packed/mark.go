package packed

// A million delayed tasks can become due in one second, and their order on disk is random. A packed
// task therefore becomes ready without being rewritten: its location gets a mark bit, and every
// later read applies the change. Most such tasks are not even read, because the indexes need only
// their outline, which is a shared summary in memory.

// The offset of a head is below BlockBytes, which leaves these bits of location.offsetAndFlags
// free.
const (
	markBit           = 1 << 31                    // the item is marked; local snapshots store this bit
	simpleItemBit     = 1 << 30                    // Format.IsSimple is true for the item; local snapshots do not store this bit
	outlineNumberMask = simpleItemBit - BlockBytes // a number from packer.outlines, or 0; local snapshots do not store these bits
)

const maxOutlines = outlineNumberMask / BlockBytes

// offset returns where the item's head starts in its block.
func (loc location) offset() uint32 { return loc.offsetAndFlags % BlockBytes }

// outlineNumber returns the number of the item's Format.Outline in packer.outlines, or 0 if it has none.
func (loc location) outlineNumber() uint32 {
	return loc.offsetAndFlags & outlineNumberMask / BlockBytes
}

// isMarked reports whether Store.Mark was called for the item.
func (loc location) isMarked() bool { return loc.offsetAndFlags&markBit != 0 }

// Outline reports whether an item is packed, and returns its Format.Outline without reading it. The
// item must exist. The outline can be nil for any item, because a store retains only a limited
// number of distinct outlines.
func (s *pagedStore[T]) Outline(id uint64) (o any, packed bool) {
	i, _ := s.findPage(id >> pageIDBits)
	loc, packed := s.pages[i].locations.get(uint8(id))
	if n := loc.outlineNumber(); n > 0 {
		o = s.packer.outlines.Value(n)
	}
	return o, packed
}

// Mark changes a packed item without rewriting it: from now on, every read applies Format.ApplyMark to it.
func (s *pagedStore[T]) Mark(id uint64) {
	s.cache.evict(id)
	locations := &s.pageFor(id).locations
	loc := &locations.items[locations.used.rank(uint8(id))]
	s.packer.outlines.Release(loc.outlineNumber())
	loc.offsetAndFlags = loc.offsetAndFlags&^outlineNumberMask | markBit
}
