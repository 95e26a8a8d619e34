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
	seed   hashSeed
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
	idCount  int       // how many ids they belong to
	shared   bool      // a frozen copy has the same postings
}

// posting is, from its highest bit down, the fingerprint of a term, the bit sameTermBit, and an id's index in its block.
type posting uint32

const (
	sameTermBit     posting = 1 << BlockBits // as the posting before
	fingerprintBits         = 32 - BlockBits - 1
)

func (p posting) offset() uint16       { return uint16(p % BlockIDs) }
func (p posting) fingerprint() posting { return p &^ (2*sameTermBit - 1) }

func (s hashSeed) fingerprint(term []byte) posting { return posting(seededHash(s, term)).fingerprint() }

// Has reports whether an id has a term.
func (x *TermIndex) Has(id uint64) bool { return x.ids.Has(id) }

// Len returns how many ids have terms.
func (x *TermIndex) Len() int { return x.ids.Len() }

func (x *TermIndex) find(base uint64) (int, bool) {
	return slices.BinarySearchFunc(x.blocks, base, func(b termBlock, base uint64) int { return cmp.Compare(b.base, base) })
}

// Add gives an id a term that it does not have. That is cheapest in the order of the ids.
func (x *TermIndex) Add(id uint64, term []byte, getTerms TermsFunc) {
	base, p := id>>BlockBits, x.seed.fingerprint(term)|posting(id%BlockIDs)
	if x.ids.Add(id); !x.open.isOpenFor(base) {
		if i, ok := x.find(base); ok {
			b := &x.blocks[i]
			at := b.search(p.fingerprint())
			x.match(b, term, getTerms, func(_, to int, group bool) {
				if group {
					at, p = to, p|sameTermBit
				}
			})
			b.unsharePostings()
			b.postings, b.idCount = slices.Insert(b.postings, at, p), max(b.idCount, x.ids.blockLen(base))
			return
		}
		x.sealOpenBlock()
		x.open.base = base
	}
	x.open.add(p, term)
}

// Remove removes an id for good; it may be missing.
func (x *TermIndex) Remove(id uint64) {
	base := id >> BlockBits
	x.ids.Remove(id)
	remaining := x.ids.blockLen(base)
	if remaining&(remaining-1) != 0 { // looking at each power of two is often enough
		return
	}
	switch i, ok := x.find(base); {
	case !ok:
	case remaining == 0:
		x.blocks = slices.Delete(x.blocks, i, i+1)
	case 4*remaining <= x.blocks[i].idCount:
		x.compact(&x.blocks[i])
	}
}

// Update follows an id that had other terms before.
func (x *TermIndex) Update(id uint64, before [][]byte, getTerms TermsFunc) {
	after, changed := getTerms(id), map[posting]bool{}
	for _, term := range slices.Concat(before, after) {
		same := func(other []byte) bool { return bytes.Equal(other, term) }
		if slices.ContainsFunc(before, same) != slices.ContainsFunc(after, same) {
			changed[x.seed.fingerprint(term)] = true
		}
	}
	isStale := func(p posting) bool { return p.offset() == uint16(id%BlockIDs) && changed[p.fingerprint()] }
	if i, ok := x.find(id >> BlockBits); ok {
		x.blocks[i].deletePostings(isStale)
	} else if x.open.isOpenFor(id >> BlockBits) {
		x.open.deletePostings(isStale)
	}
	for _, term := range after {
		if changed[x.seed.fingerprint(term)] {
			x.Add(id, term, getTerms)
		}
	}
	if len(after) == 0 {
		x.Remove(id)
	}
}

// compact frees the memory of removed ids.
func (x *TermIndex) compact(b *termBlock) {
	var live BlockMask
	x.ids.Block(b.base, &live)
	b.deletePostings(func(p posting) bool { return !live.has(p.offset()) })
	b.postings, b.idCount = slices.Clone(b.postings), x.ids.blockLen(b.base)
}

func (b *termBlock) deletePostings(shouldDelete func(posting) bool) {
	b.unsharePostings()
	kept, groupStart := b.postings[:0], posting(0)
	for _, p := range b.postings {
		if groupStart |= ^p & sameTermBit; !shouldDelete(p) {
			kept, groupStart = append(kept, p&^groupStart), 0
		}
	}
	b.postings = kept
}

// sealOpenBlock finishes the open block.
func (x *TermIndex) sealOpenBlock() {
	var live BlockMask
	base := x.open.base
	if n := x.ids.blockLen(base); n > 0 && x.open.isOpenFor(base) {
		x.ids.Block(base, &live)
		i, _ := x.find(base)
		x.blocks = slices.Insert(x.blocks, i, termBlock{base: base, postings: x.open.buildPostings(&live), idCount: n})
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
func (x *TermIndex) match(b *termBlock, term []byte, getTerms TermsFunc, f func(from, to int, group bool)) {
	all, fingerprint := b.postings, x.seed.fingerprint(term)
	for from := b.search(fingerprint); from < len(all) && all[from].fingerprint() == fingerprint; {
		to, collisions, hasTerm := from+1, 0, false
		if id := b.base<<BlockBits | uint64(all[from].offset()); x.ids.Has(id) {
			for _, idTerm := range getTerms(id) {
				if x.seed.fingerprint(idTerm) == fingerprint {
					collisions, hasTerm = collisions+1, hasTerm || bytes.Equal(idTerm, term)
				}
			}
		}
		for collisions == 1 && to < len(all) && all[to]&sameTermBit != 0 {
			to++
		}
		if hasTerm {
			f(from, to, collisions == 1)
		}
		from = to
	}
}

// CandidateBlocks returns the blocks from low to high in which an id may have a term, in order.
func (x *TermIndex) CandidateBlocks(term []byte, low, high uint64) (bases []uint64) {
	fingerprint := x.seed.fingerprint(term)
	for i, _ := x.find(low); i < len(x.blocks) && x.blocks[i].base <= high; i++ {
		b := &x.blocks[i]
		if at := b.search(fingerprint); at < len(b.postings) && b.postings[at].fingerprint() == fingerprint {
			bases = append(bases, b.base)
		}
	}
	if base := x.open.base; x.open.isOpenFor(base) && low <= base && base <= high {
		at, _ := slices.BinarySearch(bases, base)
		bases = slices.Insert(bases, at, base)
	}
	return bases
}

// Block returns the ids of a block that have a term.
func (x *TermIndex) Block(term []byte, base uint64, getTerms TermsFunc) (found BlockMask) {
	var live BlockMask
	x.ids.Block(base, &live)
	add := func(p posting) { found[p.offset()/64] |= live[p.offset()/64] & (1 << (p.offset() % 64)) }
	if i, ok := x.find(base); ok {
		x.match(&x.blocks[i], term, getTerms, func(from, to int, _ bool) {
			for _, p := range x.blocks[i].postings[from:to] {
				add(p)
			}
		})
	} else if x.open.isOpenFor(base) {
		x.open.match(term, x.seed.fingerprint(term), add)
	}
	return found
}
