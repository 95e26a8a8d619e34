package index

import "slices"

// Freeze returns a snapshot, which another goroutine may encode while x changes. The snapshot
// shares the postings of the sealed blocks, and has its own copy of the open block.
func (x *TermIndex) Freeze() TermIndex {
	for i := range x.blocks {
		x.blocks[i].shared = true
	}
	open := openBlock{base: x.open.base, entries: slices.Clone(x.open.entries), text: slices.Clone(x.open.text)}
	return TermIndex{seed: x.seed, ids: x.ids.Freeze(), blocks: slices.Clone(x.blocks), open: open}
}

// unsharePostings copies the postings if a frozen copy shares them. Call it before changing them.
func (b *termBlock) unsharePostings() {
	if b.shared {
		b.postings = slices.Clone(b.postings)
		b.shared = false
	}
}

// Encode writes the index.
func (x *TermIndex) Encode(e *Encoder) {
	x.seed.encode(e)
	x.ids.Encode(e)
	e.Len(len(x.blocks))
	for _, b := range x.blocks {
		e.Uvarint(b.base)
		e.Len(b.idCount)
		e.Len(len(b.postings))
		for _, p := range b.postings {
			e.uint32(uint32(p))
		}
	}
	e.Uvarint(x.open.base)
	// The terms of removed ids must not reach the disk, because a deletion promises to erase them.
	live := slices.DeleteFunc(slices.Clone(x.open.entries), func(entry termEntry) bool {
		return !x.ids.Has(x.open.base<<BlockBits | uint64(entry.offset()))
	})
	e.Len(len(live))
	for _, entry := range live {
		e.uint32(uint32(entry.posting))
		e.Text(string(x.open.term(entry)))
	}
}

// DecodeTermIndex reads an index that [TermIndex.Encode] has written.
func DecodeTermIndex(d *Decoder) (x TermIndex) {
	x.seed = decodeSeed(d)
	x.ids = DecodeIDSet(d)
	for range d.Items() {
		b := termBlock{base: d.Uvarint(), idCount: int(d.Uvarint())}
		b.postings = make([]posting, d.Uvarint())
		for i := range b.postings {
			b.postings[i] = posting(d.uint32())
		}
		x.blocks = append(x.blocks, b)
	}
	x.open.base = d.Uvarint()
	for range d.Items() {
		x.open.add(posting(d.uint32()), []byte(d.Text()))
	}
	return x
}
