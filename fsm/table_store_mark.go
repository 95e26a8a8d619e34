package fsm

// One change is so common for items that have been packed for long that it needs no new bytes: a delayed task becomes
// ready. It is a mark in the item's row, which format.marked applies whenever the item is read.

// rowMark is the bit of row.at that is no part of the offset.
const rowMark = 1 << 31

func (r row) offset() uint32 { return r.at &^ rowMark }
func (r row) marked() bool   { return r.at&rowMark != 0 }

// isPacked reports whether an item has a row.
func (s *store[T, F]) isPacked(id uint64) bool {
	i, ok := s.find(id >> idBits)
	return ok && s.pages[i].rows.used.has(uint8(id))
}

// mark marks the row of an item, which must be packed.
func (s *store[T, F]) mark(id uint64) {
	s.countAccess()
	rows := &s.pageFor(id).rows
	rows.items[rows.used.rank(uint8(id))].at |= rowMark
}
