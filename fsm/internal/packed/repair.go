package packed

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// liveItems returns the items of a block that have not been replaced or deleted. It returns nil if
// the block has been freed. The offset field of each result is a whole location.offsetAndFlags, so
// its high bits hold flags.
func (s *itemStore[T]) liveItems(d DiskBlock) (items []blockItem) {
	if int(d.blockNumber) >= len(s.blocks) || s.blocks[d.blockNumber] != d.block {
		return nil
	}
	for _, p := range s.pages { // search the locations, because the ids in the block itself may be corrupt
		if !slices.ContainsFunc(p.locations.items, func(loc location) bool { return loc.block == d.blockNumber }) {
			continue
		}
		for low := range uint64(idsPerPage) {
			if loc, ok := p.locations.get(uint8(low)); ok && loc.block == d.blockNumber {
				items = append(items, blockItem{p.pageNumber<<pageIDBits | low, loc.offsetAndFlags})
			}
		}
	}
	return items
}

// LiveIDs returns the IDs of the items that are still in a block, without reading it.
func (s *itemStore[T]) LiveIDs(d DiskBlock) (ids []uint64) {
	for _, item := range s.liveItems(d) {
		ids = append(ids, item.id)
	}
	return ids
}

// Salvage decodes the intact items of a corrupt block, and stores them as Go values. It returns the
// IDs of the items that cannot be read.
func (s *itemStore[T]) Salvage(d DiskBlock) (lost []uint64) {
	r := s.newReader()
	for _, it := range s.liveItems(d) {
		if item, err := s.unpack(r, it.id, location{d.blockNumber, it.offset}, WithPayload); err == nil {
			s.Set(it.id, item)
		} else {
			lost = append(lost, it.id)
		}
	}
	return lost
}

// ScanIntact calls f with each item from an ID on, until f returns false. It skips the items that cannot be read.
func (s *itemStore[T]) ScanIntact(from uint64, f func(id uint64, item *T) bool) {
	r := s.newReader()
	s.forEachEntry(from, func(id uint64, item *T, loc location) bool {
		if item == nil {
			item, _ = s.unpack(r, id, loc, WithPayload)
		}
		return item == nil || f(id, item)
	})
}

// Export calls ExportItem for each of the IDs whose item exists and is intact.
func (s *itemStore[T]) Export(out []byte, ids []uint64) []byte {
	for _, id := range ids {
		s.ScanIntact(id, func(found uint64, item *T) bool {
			if found == id {
				out = s.ExportItem(out, id, item)
			}
			return false
		})
	}
	return out
}

// ExportItem appends an encoded item to out, so that another master can repair its corrupt copy of
// the item. The encoding consists of the item's ID, the size of its encoded fields, its total size,
// and a block that contains only this item.
//
// ExportItem omits an item that cannot be packed into a block. Such an item must have changed since
// the other master packed it.
func (s *itemStore[T]) ExportItem(out []byte, id uint64, item *T) []byte {
	if s.format.MemorySize(item) == 0 {
		return out
	}
	var w blockWriter
	w.beginItem(id, s.format.Payload(item))
	s.format.NewEncoder().AppendHead(&w.HeadWriter, item)
	w.finishItem()
	b := w.newBlockWithoutData()
	for _, n := range [...]uint64{id, uint64(b.headBytes), uint64(b.size)} {
		out = binary.AppendUvarint(out, n)
	}
	return append(append(out, w.Buf...), s.format.Payload(item)...)
}

// ScanExported decodes the output of ExportItem, and calls f with each item. It skips corrupt
// items.
func (s *itemStore[T]) ScanExported(items []byte, f func(id uint64, item *T)) {
	for r := (HeadReader{buf: items}); !r.Done(); {
		id := r.Uvarint()
		headBytes := r.Uvarint()
		size := r.Count()
		if r.sawMalformedInput || headBytes > uint64(size) {
			return
		}
		b := &block{diskReader: bytes.NewReader(r.Take(size)), headBytes: uint32(headBytes), size: uint32(size), itemCount: 1}
		singleBlockStore := itemStore[T]{format: s.format, blocks: []*block{b}}
		if item, err := singleBlockStore.unpack(s.newReader(), id, location{}, WithPayload); err == nil {
			f(id, item)
		}
	}
}

// Repair replaces the live items of a corrupt block with the items that another master has
// exported, and reports whether the block has been freed. Both stores must use the same IDs.
func (s *itemStore[T]) Repair(d DiskBlock, items []byte) bool {
	lost := s.liveItems(d)
	s.ScanExported(items, func(id uint64, item *T) {
		if i := slices.IndexFunc(lost, func(it blockItem) bool { return it.id == id }); i >= 0 {
			if (location{offsetAndFlags: lost[i].offset}).isMarked() {
				s.format.ApplyMark(item)
			}
			s.Set(id, item)
		}
	})
	return len(s.liveItems(d)) == 0
}
