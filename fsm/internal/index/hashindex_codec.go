package index

// Encode writes the entries whose ids are in only. A Hashed changes at random places, so a frozen copy would soon double
// its memory. Instead, view must call its argument while nothing changes x, and gets called for one shard at a time. An
// entry that is removed meanwhile can be missing.
func (x *HashTable) Encode(e *Encoder, only *Bitmap, view func(read func())) {
	x.seed.encode(e)
	var slots []uint64
	var last uint64
	for i := range hashShards {
		view(func() {
			slots = slots[:0]
			last = x.last
			if x.shards != nil {
				slots = append(slots, x.shards[i].slots...)
			}
		})
		e.Len(len(slots))
		e.Uvarint(last)
		for _, slot := range slots {
			if slot != 0 && only.Has(idOfSlot(slot, last)) {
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
		last := d.Uvarint()
		for slot := d.uint64(); slot != 0; slot = d.uint64() {
			id := idOfSlot(slot, last)
			ids.Add(id)
			s.insert(slot)
			s.n++
			x.last = max(x.last, id)
		}
		x.n += s.n
	}
	return x
}
