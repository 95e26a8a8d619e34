package index

// Encode writes the entries whose ids are in the set include.
//
// Encode reads the live table, one shard at a time. It passes each read to withReadLock, which must
// run that read while no goroutine changes x. An entry that is removed during Encode can be missing
// from the output.
//
// Unlike the other containers, a HashTable offers no copy-on-write snapshot to encode. Its changes
// are scattered, so such a snapshot would soon double its memory.
func (x *HashTable) Encode(e *Encoder, include *Bitmap, withReadLock func(read func())) {
	x.seed.encode(e)
	var slots []uint64
	var maxID uint64
	for i := range hashShards {
		withReadLock(func() {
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

// DecodeHashTable reads a table that [HashTable.Encode] has written, and adds the table's ids to
// ids.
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
