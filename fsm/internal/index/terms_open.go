package index

import (
	"bytes"
	"slices"
)

// termBlockBuilder collects the postings and terms of the block of ids that a TermIndex is currently
// filling. It is sorted when it is sealed.
type termBlockBuilder struct {
	idHighBits          uint64
	entries, sortBuffer []postingWithTerm
	termBytes           []byte
}

// postingWithTerm is a posting together with the position of its term in the buffer
// termBlockBuilder.termBytes.
type postingWithTerm struct {
	posting
	termStart, termEnd uint32
}

// maxReusedTermBytes is the largest capacity of the buffer termBlockBuilder.termBytes that is kept
// for the next block. A larger buffer is freed.
const maxReusedTermBytes = 1 << 20

func (o *termBlockBuilder) isFilling(base uint64) bool {
	return o.idHighBits == base && len(o.entries) > 0
}

func (o *termBlockBuilder) term(e postingWithTerm) []byte { return o.termBytes[e.termStart:e.termEnd] }

func (o *termBlockBuilder) add(p posting, term []byte) {
	o.entries = append(o.entries, postingWithTerm{p, uint32(len(o.termBytes)), uint32(len(o.termBytes) + len(term))})
	o.termBytes = append(o.termBytes, term...)
}

// deletePostings deletes the postings for which shouldDelete returns true. It compacts o.termBytes,
// the buffer that holds their terms, once more than half of that buffer is unused.
func (o *termBlockBuilder) deletePostings(shouldDelete func(posting) bool) {
	o.entries = slices.DeleteFunc(o.entries, func(e postingWithTerm) bool { return shouldDelete(e.posting) })
	used := 0
	for _, e := range o.entries {
		used += int(e.termEnd - e.termStart)
	}
	if old := *o; 2*used < len(o.termBytes) {
		o.entries, o.termBytes = o.entries[:0], nil
		for _, e := range old.entries {
			o.add(e.posting, old.term(e))
		}
	}
}

func (o *termBlockBuilder) match(term []byte, fingerprint posting, f func(posting)) {
	for _, e := range o.entries {
		if e.fingerprint() == fingerprint && bytes.Equal(o.term(e), term) {
			f(e.posting)
		}
	}
}

// buildPostings returns the postings of the live ids, sorted by fingerprint and grouped by term. It
// overwrites the entries, so the caller must call reset next.
func (o *termBlockBuilder) buildPostings(live *BlockMask) []posting {
	o.entries = slices.DeleteFunc(o.entries, func(e postingWithTerm) bool { return !live.has(e.offset()) })
	o.sort()
	out := make([]posting, 0, len(o.entries))
	for rest := o.entries; len(rest) > 0; {
		first, n := rest[0], 1
		out = append(out, first.posting)
		for i := 1; i < len(rest) && rest[i].fingerprint() == first.fingerprint(); i++ {
			if bytes.Equal(o.term(rest[i]), o.term(first)) {
				out = append(out, rest[i].posting|sameTermBit)
				rest[i] = rest[n]
				n++
			}
		}
		rest = rest[n:]
	}
	return out
}

// sort sorts the entries by fingerprint with a radix sort. A comparison sort would dominate the
// cost of the index.
func (o *termBlockBuilder) sort() {
	const digitBits = (fingerprintBits + 1) / 2
	o.sortBuffer = slices.Grow(o.sortBuffer[:0], len(o.entries))[:len(o.entries)]
	for shift := 32 - 2*digitBits; shift < 32; shift += digitBits {
		var next [1 << digitBits]uint32
		for _, e := range o.entries {
			next[e.posting>>shift%(1<<digitBits)]++
		}
		sum := uint32(0)
		for digit, n := range next {
			next[digit], sum = sum, sum+n
		}
		for _, e := range o.entries {
			at := &next[e.posting>>shift%(1<<digitBits)]
			o.sortBuffer[*at] = e
			*at++
		}
		o.entries, o.sortBuffer = o.sortBuffer, o.entries
	}
}

func (o *termBlockBuilder) reset() {
	o.entries, o.termBytes = o.entries[:0], o.termBytes[:0]
	if cap(o.termBytes) > maxReusedTermBytes {
		*o = termBlockBuilder{}
	}
}
