package index

import (
	"math"
	"math/bits"
	"slices"
)

// Freeze returns a copy-on-write snapshot in constant time. Another goroutine may encode the
// snapshot while s changes.
func (s *Sorted) Freeze() Sorted {
	frozen := Sorted{firstBucket: s.firstBucket, n: s.n}
	if !s.laterBuckets.isEmpty() {
		s.laterBuckets.sharedWithSnapshot = true
		frozen.laterBuckets = &bucketList{chunks: s.laterBuckets.chunks}
	}
	return frozen
}

// unshareChunks copies the slice of chunks after a Freeze. The buckets of each chunk are copied
// later, when they change.
func (l *bucketList) unshareChunks() {
	l.chunks = slices.Clone(l.chunks)
	for i := range l.chunks {
		l.chunks[i].sharedWithSnapshot = true
	}
	l.sharedWithSnapshot = false
}

// writableChunk returns the i-th chunk, after copying its buckets if a frozen copy shares them. The
// slice of chunks must not be shared.
func (l *bucketList) writableChunk(i int) *bucketChunk {
	c := &l.chunks[i]
	if c.sharedWithSnapshot {
		*c = bucketChunk{slots: slices.Clone(c.buckets())}
	}
	return c
}

// Encode writes the list. If include is not nil, Encode writes only the tasks in include, and adds
// their ids to written.
func (s *Sorted) Encode(e *Encoder, include, written *Bitmap) {
	var previous idBucket
	encode := func(b *idBucket) bool {
		ids := b.idBitmap
		if include != nil {
			word, shift := b.idHighBits*idsPerBucket/64, b.idHighBits*idsPerBucket%64
			ids &= uint32(include.word(word) >> shift)
			written.addWord(word, uint64(ids)<<shift)
		}
		if ids != 0 {
			first := bits.TrailingZeros32(ids)
			// Write the bitmap without its trailing zeros, and the number of those zeros in the low
			// 5 bits. A bucket with one task then needs only one byte for its bitmap.
			e.Uvarint(uint64(ids>>first)<<5 | uint64(first))
			e.Varint(int64(b.priority))
			e.Varint(b.at - previous.at)
			e.Varint(int64(b.idHighBits - previous.idHighBits))
			previous = *b
		}
		return true
	}
	if s.n > 0 {
		encode(&s.firstBucket)
		s.laterBuckets.ascend(&idBucket{priority: math.MaxInt32, at: math.MinInt64}, encode)
	}
	e.Uvarint(0)
}

// DecodeSorted reads a list that [Sorted.Encode] has written.
func DecodeSorted(d *Decoder) (s Sorted) {
	var b idBucket
	for ids := d.Uvarint(); ids != 0; ids = d.Uvarint() {
		b.idBitmap = uint32(ids>>5) << (ids % 32)
		b.priority = int32(d.Varint())
		b.at += d.Varint()
		b.idHighBits += uint64(d.Varint())
		if s.n == 0 {
			s.firstBucket = b
		} else {
			if s.laterBuckets == nil {
				s.laterBuckets = new(bucketList)
			}
			c := s.laterBuckets.chunkForAppend()
			c.slots = append(c.slots, b)
		}
		s.n += bits.OnesCount32(b.idBitmap)
	}
	return s
}
