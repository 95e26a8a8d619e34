package index

import "slices"

// Freeze returns a snapshot, which another goroutine may encode while x changes. The snapshot
// shares the postings of the sealed blocks, and has its own copy of the open block.
func (x *TermIndex) Freeze() TermIndex {
	for i := range x.blocks {
		x.blocks[i].sharedWithSnapshot = true
	}
	open := termBlockBuilder{idHighBits: x.unsealedBlock.idHighBits, entries: slices.Clone(x.unsealedBlock.entries), termBytes: slices.Clone(x.unsealedBlock.termBytes)}
	return TermIndex{seed: x.seed, ids: x.ids.Freeze(), blocks: slices.Clone(x.blocks), unsealedBlock: open}
}

// unsharePostings copies the postings if a frozen copy shares them. Call it before changing them.
func (b *termBlock) unsharePostings() {
	if b.sharedWithSnapshot {
		b.postings = slices.Clone(b.postings)
		b.sharedWithSnapshot = false
	}
}

// Encode writes the index.
func (x *TermIndex) Encode(e *Encoder) {
	x.seed.encode(e)
	x.ids.Encode(e)
	e.Len(len(x.blocks))
	for _, b := range x.blocks {
		e.Uvarint(b.idHighBits)
		e.Len(b.idCount)
		e.Len(len(b.postings))
		for _, p := range b.postings {
			e.uint32(uint32(p))
		}
	}
	e.Uvarint(x.unsealedBlock.idHighBits)
	// Leave out the entries of removed ids. Deleting a task must erase its data, so its terms must
	// not be written to disk.
	live := slices.DeleteFunc(slices.Clone(x.unsealedBlock.entries), func(entry postingWithTerm) bool {
		return !x.ids.Has(x.unsealedBlock.idHighBits<<BlockBits | uint64(entry.offset()))
	})
	e.Len(len(live))
	for _, entry := range live {
		e.uint32(uint32(entry.posting))
		e.Text(string(x.unsealedBlock.term(entry)))
	}
}

// DecodeTermIndex reads an index that [TermIndex.Encode] has written.
func DecodeTermIndex(d *Decoder) (x TermIndex) {
	x.seed = decodeSeed(d)
	x.ids = DecodeIDSet(d)
	for range d.Items() {
		b := termBlock{idHighBits: d.Uvarint(), idCount: int(d.Uvarint())}
		b.postings = make([]posting, d.Uvarint())
		for i := range b.postings {
			b.postings[i] = posting(d.uint32())
		}
		x.blocks = append(x.blocks, b)
	}
	x.unsealedBlock.idHighBits = d.Uvarint()
	for range d.Items() {
		x.unsealedBlock.add(posting(d.uint32()), []byte(d.Text()))
	}
	return x
}
