package index

import (
	"bytes"
	"cmp"
	"slices"
)

// TermIndex finds ids by their terms, such as the labels of tasks. It takes 4 bytes for each term of an id. The zero
// value is ready for use.
//
// Each block of ids has an index of its own, which is built at once while the processor's cache has it, and is
// dropped with the block's last id. So removing an id needs neither its terms nor a search.
//
// The index keeps only 19 bits of a term's hash, but it knows which ids of a block have the same term. A search
// reads the terms of one id of each such group, and is exact.
type TermIndex struct {
	seed   seed
	ids    IDSet
	blocks []termBlock // by base
	open   openBlock
}

// TermsFunc returns the terms that an id has now.
type TermsFunc func(id uint64) [][]byte

// termBlock is the index of one block of ids.
type termBlock struct {
	base     uint64
	postings []posting // by fingerprint; also of ids that were removed
	ids      int       // how many ids they belong to
	shared   bool      // a frozen copy has the same postings
}

// posting is, from its highest bit down, the fingerprint of a term, the bit sameTerm, and an id's index in its block.
type posting uint32

const (
	sameTerm        posting = 1 << BlockBits // as the posting before
	fingerprintBits         = 32 - BlockBits - 1
)

func (p posting) in() uint16           { return uint16(p % BlockIDs) }
func (p posting) fingerprint() posting { return p &^ (2*sameTerm - 1) }

func (s seed) fingerprintOf(term []byte) posting { return posting(hashOf(s, term)).fingerprint() }

// Has reports whether an id has a term.
func (x *TermIndex) Has(id uint64) bool { return x.ids.Has(id) }

// Len returns how many ids have terms.
func (x *TermIndex) Len() int { return x.ids.Len() }

func (x *TermIndex) find(base uint64) (int, bool) {
	return slices.BinarySearchFunc(x.blocks, base, func(b termBlock, base uint64) int { return cmp.Compare(b.base, base) })
}

// Add gives an id a term that it does not have. That is cheapest in the order of the ids.
func (x *TermIndex) Add(id uint64, term []byte, of TermsFunc) {
	base, p := id>>BlockBits, x.seed.fingerprintOf(term)|posting(id%BlockIDs)
	if x.ids.Add(id); !x.open.is(base) {
		if i, ok := x.find(base); ok {
			b := &x.blocks[i]
			at := b.search(p.fingerprint())
			x.match(b, term, of, func(_, to int, group bool) {
				if group {
					at, p = to, p|sameTerm
				}
			})
			b.ownPostings()
			b.postings, b.ids = slices.Insert(b.postings, at, p), max(b.ids, x.ids.lenOfBlock(base))
			return
		}
		x.seal()
		x.open.base = base
	}
	x.open.add(p, term)
}

// Remove removes an id for good; it may be missing.
func (x *TermIndex) Remove(id uint64) {
	base := id >> BlockBits
	x.ids.Remove(id)
	left := x.ids.lenOfBlock(base)
	if left&(left-1) != 0 { // looking at each power of two is often enough
		return
	}
	switch i, ok := x.find(base); {
	case !ok:
	case left == 0:
		x.blocks = slices.Delete(x.blocks, i, i+1)
	case 4*left <= x.blocks[i].ids:
		x.compact(&x.blocks[i])
	}
}

// Update follows an id that had other terms before.
func (x *TermIndex) Update(id uint64, before [][]byte, of TermsFunc) {
	now, changed := of(id), map[posting]bool{}
	for _, term := range slices.Concat(before, now) {
		same := func(other []byte) bool { return bytes.Equal(other, term) }
		if slices.ContainsFunc(before, same) != slices.ContainsFunc(now, same) {
			changed[x.seed.fingerprintOf(term)] = true
		}
	}
	gone := func(p posting) bool { return p.in() == uint16(id%BlockIDs) && changed[p.fingerprint()] }
	if i, ok := x.find(id >> BlockBits); ok {
		x.blocks[i].drop(gone)
	} else if x.open.is(id >> BlockBits) {
		x.open.drop(gone)
	}
	for _, term := range now {
		if changed[x.seed.fingerprintOf(term)] {
			x.Add(id, term, of)
		}
	}
	if len(now) == 0 {
		x.Remove(id)
	}
}

// compact frees the memory of removed ids.
func (x *TermIndex) compact(b *termBlock) {
	var live BlockMask
	x.ids.Block(b.base, &live)
	b.drop(func(p posting) bool { return !live.has(p.in()) })
	b.postings, b.ids = slices.Clone(b.postings), x.ids.lenOfBlock(b.base)
}

func (b *termBlock) drop(gone func(posting) bool) {
	b.ownPostings()
	kept, begins := b.postings[:0], posting(0)
	for _, p := range b.postings {
		if begins |= ^p & sameTerm; !gone(p) {
			kept, begins = append(kept, p&^begins), 0
		}
	}
	b.postings = kept
}

// seal finishes the open block.
func (x *TermIndex) seal() {
	var live BlockMask
	base := x.open.base
	if n := x.ids.lenOfBlock(base); n > 0 && x.open.is(base) {
		x.ids.Block(base, &live)
		i, _ := x.find(base)
		x.blocks = slices.Insert(x.blocks, i, termBlock{base: base, postings: x.open.postings(&live), ids: n})
	}
	x.open.reset()
}

// search returns the index of the first posting with at least this fingerprint. Fingerprints are spread evenly, so
// it starts from a guess, which saves most cache misses.
func (b *termBlock) search(fingerprint posting) int {
	all := b.postings
	low := int(uint64(fingerprint) * uint64(len(all)) >> 32)
	high := low
	for step := 32; low > 0 && all[low-1] >= fingerprint; step *= 2 {
		low, high = max(low-step, 0), low
	}
	for step := 32; high < len(all) && all[high] < fingerprint; step *= 2 {
		low, high = high, min(high+step, len(all))
	}
	i, _ := slices.BinarySearch(all[low:high], fingerprint)
	return low + i
}

// match calls f with the ranges of postings whose ids have a term, unless they were removed. An id speaks for the
// rest of its group only if no other term of that id has the same fingerprint.
func (x *TermIndex) match(b *termBlock, term []byte, of TermsFunc, f func(from, to int, group bool)) {
	all, fingerprint := b.postings, x.seed.fingerprintOf(term)
	for from := b.search(fingerprint); from < len(all) && all[from].fingerprint() == fingerprint; {
		to, alike, has := from+1, 0, false
		if id := b.base<<BlockBits | uint64(all[from].in()); x.ids.Has(id) {
			for _, own := range of(id) {
				if x.seed.fingerprintOf(own) == fingerprint {
					alike, has = alike+1, has || bytes.Equal(own, term)
				}
			}
		}
		for alike == 1 && to < len(all) && all[to]&sameTerm != 0 {
			to++
		}
		if has {
			f(from, to, alike == 1)
		}
		from = to
	}
}

// CandidateBlocks returns the blocks from low to high in which an id may have a term, in order.
func (x *TermIndex) CandidateBlocks(term []byte, low, high uint64) (bases []uint64) {
	fingerprint := x.seed.fingerprintOf(term)
	for i, _ := x.find(low); i < len(x.blocks) && x.blocks[i].base <= high; i++ {
		b := &x.blocks[i]
		if at := b.search(fingerprint); at < len(b.postings) && b.postings[at].fingerprint() == fingerprint {
			bases = append(bases, b.base)
		}
	}
	if base := x.open.base; x.open.is(base) && low <= base && base <= high {
		at, _ := slices.BinarySearch(bases, base)
		bases = slices.Insert(bases, at, base)
	}
	return bases
}

// Block returns the ids of a block that have a term.
func (x *TermIndex) Block(term []byte, base uint64, of TermsFunc) (found BlockMask) {
	var live BlockMask
	x.ids.Block(base, &live)
	add := func(p posting) { found[p.in()/64] |= live[p.in()/64] & (1 << (p.in() % 64)) }
	if i, ok := x.find(base); ok {
		x.match(&x.blocks[i], term, of, func(from, to int, _ bool) {
			for _, p := range x.blocks[i].postings[from:to] {
				add(p)
			}
		})
	} else if x.open.is(base) {
		x.open.match(term, x.seed.fingerprintOf(term), add)
	}
	return found
}
