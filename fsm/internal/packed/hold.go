package packed

// Held is an item that stays readable after it has left its store. It keeps its block, and so that block's file.
type Held[T any] struct {
	record *T // nil: the item is packed
	block  *block
	id     uint64
	offset uint32
}

// HoldRecord returns an item that is in no store as a Held.
func HoldRecord[T any](item *T) Held[T] { return Held[T]{record: item} }

// Hold returns an item, which must exist, without reading it. It must not be marked.
func (s *pagedStore[T]) Hold(id uint64) Held[T] {
	i, _ := s.findPage(id >> pageIDBits)
	if item, ok := s.pages[i].records.get(uint8(id)); ok {
		return HoldRecord(item)
	}
	loc, _ := s.pages[i].locations.get(uint8(id))
	return Held[T]{block: s.blocks[loc.block], id: id, offset: loc.offset()}
}

// HeldReader reads held items, for any one goroutine. The zero value is ready for use.
type HeldReader[T any] struct{ blocks blockReader }

// Read returns an item, and its head if it is packed. Both are valid until the next call.
func (r *HeldReader[T]) Read(h Held[T], decoder Decoder[T]) (item *T, head []byte, err error) {
	if h.record != nil {
		return h.record, nil, nil
	}
	r.blocks.lendsPayloads = true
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

// Release lets go of the blocks that were read, and keeps the buffers.
func (r *HeldReader[T]) Release() {
	for i := range r.blocks.heads.windows {
		r.blocks.heads.windows[i].block = nil
		r.blocks.payloads.windows[i].block = nil
	}
}
