package index

import (
	"bytes"
	"cmp"
	"slices"
)

// TermIndex is an inverted index that finds ids by their terms, such as the labels of tasks. It
// takes 4 bytes for each term of an id. The zero value is ready for use.
//
// Each block of ids has its own index. That index is built in one pass while its data is in the CPU
// cache, and is deleted with the block's last id. Removing an id therefore needs neither the id's
// terms nor a search.
//
// The index stores only a 19-bit fingerprint of each term, but it groups the ids of a block that
// have the same term. A search reads the terms of one id in each group, so its result is exact.
type TermIndex struct {
	seed          hashSeed
	ids           IDSet
	blocks        []termBlock // the sealed blocks, in ascending order of ids
	unsealedBlock termBlockBuilder
}

// TermsFunc returns the current terms of an id.
type TermsFunc func(id uint64) [][]byte

// termBlock is the index of one block of ids.
type termBlock struct {
	idHighBits uint64
	postings   []posting // sorted by fingerprint; includes postings of removed ids
	idCount    int       // the number of ids that the postings belong to
	// sharedWithSnapshot is set while a copy-on-write snapshot may also use the postings slice.
	sharedWithSnapshot bool
}

// posting records that an id has a term. From the highest bit down, it consists of the term's
// fingerprint, sameTermBit, and the id's offset in its block.
type posting uint32

const (
	sameTermBit     posting = 1 << BlockBits // set if the previous posting has the same term
	fingerprintBits         = 32 - BlockBits - 1
)

func (p posting) offset() uint16       { return uint16(p % BlockIDs) }
func (p posting) fingerprint() posting { return p &^ (2*sameTermBit - 1) }

func (s hashSeed) fingerprint(term []byte) posting { return posting(seededHash(s, term)).fingerprint() }

// Has reports whether an id has any terms.
func (x *TermIndex) Has(id uint64) bool { return x.ids.Has(id) }

// Len returns how many ids have terms.
func (x *TermIndex) Len() int { return x.ids.Len() }

func (x *TermIndex) find(base uint64) (int, bool) {
	return slices.BinarySearchFunc(x.blocks, base, func(b termBlock, base uint64) int { return cmp.Compare(b.idHighBits, base) })
}

// Add adds a term to an id, which must not have that term yet. Adding is cheapest in ascending
// order of ids.
func (x *TermIndex) Add(id uint64, term []byte, getTerms TermsFunc) {
	base, p := id>>BlockBits, x.seed.fingerprint(term)|posting(id%BlockIDs)
	x.ids.Add(id)
	if !x.unsealedBlock.isFilling(base) {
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
		x.unsealedBlock.idHighBits = base
	}
	x.unsealedBlock.add(p, term)
}

// Remove removes an id permanently, if it is present.
func (x *TermIndex) Remove(id uint64) {
	base := id >> BlockBits
	x.ids.Remove(id)
	remaining := x.ids.blockLen(base)
	// Consider deleting or compacting the block only when its number of ids is 0 or a power of two,
	// so that most removals skip the search for the block.
	if remaining&(remaining-1) != 0 {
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

// Update updates the index after the terms of an id have changed. before lists the old terms, and
// getTerms must return the new terms.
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
	} else if x.unsealedBlock.isFilling(id >> BlockBits) {
		x.unsealedBlock.deletePostings(isStale)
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

// compact deletes the postings of removed ids from a block, and frees their memory.
func (x *TermIndex) compact(b *termBlock) {
	var live BlockMask
	x.ids.Block(b.idHighBits, &live)
	b.deletePostings(func(p posting) bool { return !live.has(p.offset()) })
	b.postings, b.idCount = slices.Clone(b.postings), x.ids.blockLen(b.idHighBits)
}

// deletePostings deletes the postings for which shouldDelete returns true. Adjacent postings with
// the same term form a group, and all but the first of them have sameTermBit set. If the first
// posting of a group is deleted, deletePostings clears that bit in the group's next remaining
// posting.
func (b *termBlock) deletePostings(shouldDelete func(posting) bool) {
	b.unsharePostings()
	kept, groupStart := b.postings[:0], posting(0)
	for _, p := range b.postings {
		groupStart |= ^p & sameTermBit
		if !shouldDelete(p) {
			kept, groupStart = append(kept, p&^groupStart), 0
		}
	}
	b.postings = kept
}

// sealOpenBlock converts the block that is currently being filled (x.unsealedBlock) into a sorted
// termBlock, without the postings of removed ids. It then resets x.unsealedBlock.
func (x *TermIndex) sealOpenBlock() {
	var live BlockMask
	base := x.unsealedBlock.idHighBits
	if n := x.ids.blockLen(base); n > 0 && x.unsealedBlock.isFilling(base) {
		x.ids.Block(base, &live)
		i, _ := x.find(base)
		x.blocks = slices.Insert(x.blocks, i, termBlock{idHighBits: base, postings: x.unsealedBlock.buildPostings(&live), idCount: n})
	}
	x.unsealedBlock.reset()
}

// search returns the index of the first posting with at least this fingerprint. Fingerprints are
// uniformly distributed, so the search starts at an interpolated position, which avoids most cache
// misses.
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

// match finds the postings in b whose ids have the given term. It calls f with the index range of
// each run of such postings. A range can include the postings of removed ids.
//
// A posting stores only a fingerprint of its term, so match must call getTerms to rule out a
// collision. To save calls, it uses the fact that adjacent postings with the same term form a
// group. It gets the terms of the group's first id that has not been removed:
//   - If exactly one of these terms has the fingerprint, that term is the group's term. If it is
//     the wanted term, f receives the rest of the group, with group set to true.
//   - If several of these terms have the fingerprint, the group's term is still unknown. If the id
//     has the wanted term, f receives only that id's posting, with group set to false. match then
//     continues with the next id.
func (x *TermIndex) match(b *termBlock, term []byte, getTerms TermsFunc, f func(from, to int, group bool)) {
	all, fingerprint := b.postings, x.seed.fingerprint(term)
	for from := b.search(fingerprint); from < len(all) && all[from].fingerprint() == fingerprint; {
		to := from + 1
		collisions := 0
		hasTerm := false
		if id := b.idHighBits<<BlockBits | uint64(all[from].offset()); x.ids.Has(id) {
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

// CandidateBlocks returns the bases of the blocks that may contain an id with a term, in ascending
// order. It considers the bases from low to high, inclusive.
func (x *TermIndex) CandidateBlocks(term []byte, low, high uint64) (bases []uint64) {
	fingerprint := x.seed.fingerprint(term)
	for i, _ := x.find(low); i < len(x.blocks) && x.blocks[i].idHighBits <= high; i++ {
		b := &x.blocks[i]
		if at := b.search(fingerprint); at < len(b.postings) && b.postings[at].fingerprint() == fingerprint {
			bases = append(bases, b.idHighBits)
		}
	}
	if base := x.unsealedBlock.idHighBits; x.unsealedBlock.isFilling(base) && low <= base && base <= high {
		at, _ := slices.BinarySearch(bases, base)
		bases = slices.Insert(bases, at, base)
	}
	return bases
}

// Block returns a bitmap of the ids that have the given term. It covers only the block of ids that
// starts at base*BlockIDs.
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
	} else if x.unsealedBlock.isFilling(base) {
		x.unsealedBlock.match(term, x.seed.fingerprint(term), add)
	}
	return found
}
