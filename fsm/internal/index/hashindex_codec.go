package index

// Encode writes the entries whose ids are in only. A Hashed changes at random places, so a frozen copy would soon double
// its memory. Instead, view must call its argument while nothing changes x, and gets called for one shard at a time. An
// entry that is removed meanwhile can be missing.
func (x *HashTable) Encode(e *Encoder, include *Bitmap, view func(read func())) {
	x.seed.encode(e)
	var slots []uint64
	var maxID uint64
	for i := range hashShards {
		view(func() {
			slots = slots[:0]
			maxID = x.maxID
			if x.shards != nil {
				slots = append(slots, x.shards[i].slots...)
			}
		})
		e.Len(len(slots))
		e.Uvarint(maxID)
		for _, slot := range slots {
			if slot != 0 && include.Has(decodeSlotID(slot, maxID)) {
				e.uint64(slot)
			}
		}
		e.uint64(0)
	}
}

// DecodeHashTable reads what Encode has written, and adds its ids to ids.
func DecodeHashTable(d *Decoder, ids *Bitmap) (x HashTable) {
	x.seed = decodeSeed(d)
	x.shards = new([hashShards]hashShard)
	for i := range x.shards {
		s := &x.shards[i]
		s.slots = make([]uint64, d.Uvarint())
		maxID := d.Uvarint()
		for slot := d.uint64(); slot != 0; slot = d.uint64() {
			id := decodeSlotID(slot, maxID)
			ids.Add(id)
			s.insert(slot)
			s.n++
			x.maxID = max(x.maxID, id)
		}
		x.n += s.n
	}
	return x
}
