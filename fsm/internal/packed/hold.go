package packed

// Held is a reference to an item that stays readable after the item is removed from its store. It
// keeps the item's block alive, and therefore that block's file.
type Held[T any] struct {
	unpackedItem *T // nil if the item is packed
	block        *block
	id           uint64
	offset       uint32
}

// HoldRecord wraps an item that is not in a store, so that a HeldReader can read it like an item
// that Store.Hold has returned.
func HoldRecord[T any](item *T) Held[T] { return Held[T]{unpackedItem: item} }

// Hold returns a reference to an item without reading it. The item must exist, and must have no
// pending change from Store.Mark.
func (s *itemStore[T]) Hold(id uint64) Held[T] {
	i, _ := s.findPage(id >> pageIDBits)
	if item, ok := s.pages[i].unpackedItems.get(uint8(id)); ok {
		return HoldRecord(item)
	}
	loc, _ := s.pages[i].locations.get(uint8(id))
	return Held[T]{block: s.blocks[loc.block], id: id, offset: loc.offset()}
}

// HeldReader reads the items that Held values refer to. It can be used on any goroutine, but not
// concurrently. The zero value is ready for use.
type HeldReader[T any] struct{ blocks blockReader }

// Read returns the item that h refers to. If the item had to be decoded from a block, Read also
// returns its encoded fields as head. Both are valid until the next call.
func (r *HeldReader[T]) Read(h Held[T], decoder Decoder[T]) (item *T, head []byte, err error) {
	if h.unpackedItem != nil {
		return h.unpackedItem, nil, nil
	}
	r.blocks.skipPayloadCopy = true
	head, payload, err := r.blocks.readItem(h.block, h.id, int(h.offset), WithPayload)
	if err != nil {
		return nil, nil, err
	}
	item = decoder.Decode(h.id, head, payload, 0)
	if item == nil {
		return nil, nil, errMalformed
	}
	return item, head, nil
}

// Release drops the references to the blocks that were read, but keeps the buffers for reuse.
func (r *HeldReader[T]) Release() {
	for i := range r.blocks.encodedFieldsCache.windows {
		r.blocks.encodedFieldsCache.windows[i].block = nil
		r.blocks.payloadCache.windows[i].block = nil
	}
}
