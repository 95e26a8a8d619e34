package index

import "slices"

// bucketList is a sorted list of buckets, stored in chunks. When tasks are spread over many queues,
// each task gets its own bucket, so there can be millions of buckets. They are therefore stored
// contiguously, without pointers for the garbage collector to follow. Appending a bucket and
// removing the first bucket need no search.
type bucketList struct {
	chunks []bucketChunk // no chunk is empty, unless it is the only chunk

	// recentChunk and recentIndex cache the position of the bucket that was last looked up for a
	// change, because the next change usually affects the same bucket.
	recentChunk, recentIndex int

	// sharedWithSnapshot is set while a copy-on-write snapshot may also use the chunks slice.
	sharedWithSnapshot bool
}

// maxChunkBuckets is the capacity of a chunk. A full chunk takes 3 KiB.
const maxChunkBuckets = 128

// bucketChunk is a contiguous run of the buckets of a bucketList.
type bucketChunk struct {
	slots []idBucket
	start int32 // the index in slots of the first bucket that is still in the list
	// sharedWithSnapshot is set while a copy-on-write snapshot may also use the backing array of
	// slots.
	sharedWithSnapshot bool
}

func (c *bucketChunk) buckets() []idBucket { return c.slots[c.start:] }

func (c *bucketChunk) last() *idBucket { return &c.slots[len(c.slots)-1] }

func (l *bucketList) isEmpty() bool {
	return l == nil || len(l.chunks) == 0 || len(l.chunks[0].slots) == 0
}

// last returns the last bucket. The list must not be empty.
func (l *bucketList) last() *idBucket { return l.chunks[len(l.chunks)-1].last() }

// find returns the position of the first bucket that does not sort before b, as a chunk index and
// an index into that chunk's buckets. Such a bucket must exist.
func (l *bucketList) find(b *idBucket) (chunk, at int) {
	for high := len(l.chunks) - 1; chunk < high; {
		if mid := (chunk + high) / 2; l.chunks[mid].last().before(b) {
			chunk = mid + 1
		} else {
			high = mid
		}
	}
	buckets := l.chunks[chunk].buckets()
	for high := len(buckets) - 1; at < high; {
		if mid := (at + high) / 2; buckets[mid].before(b) {
			at = mid + 1
		} else {
			high = mid
		}
	}
	return chunk, at
}

// matchesCachedPosition reports whether the most recently looked up position (recentChunk, recentIndex) holds a
// bucket with the same sort key as b.
func (l *bucketList) matchesCachedPosition(b *idBucket) bool {
	if l.recentChunk >= len(l.chunks) {
		return false
	}
	buckets := l.chunks[l.recentChunk].buckets()
	return l.recentIndex < len(buckets) && buckets[l.recentIndex].hasSameKey(b)
}

// findOrInsert returns the bucket with the sort key of b. The pointer is valid until the next
// change. If there is no such bucket, findOrInsert inserts an empty one, to which the caller must
// add ids.
func (l *bucketList) findOrInsert(b *idBucket) *idBucket {
	if l.sharedWithSnapshot {
		l.unshareChunks()
	}
	if l.matchesCachedPosition(b) {
		return &l.writableChunk(l.recentChunk).buckets()[l.recentIndex]
	}
	if l.isEmpty() || l.last().before(b) {
		c := l.chunkForAppend()
		l.recentChunk, l.recentIndex = len(l.chunks)-1, len(c.buckets())
		return c.insert(l.recentIndex, b)
	}
	chunk, at := l.find(b)
	l.recentChunk, l.recentIndex = chunk, at
	c := l.writableChunk(chunk)
	if found := &c.buckets()[at]; found.hasSameKey(b) {
		return found
	}
	if len(c.buckets()) < maxChunkBuckets {
		return c.insert(at, b)
	}
	half := c.start + maxChunkBuckets/2
	upper := bucketChunk{slots: slices.Clone(c.slots[half:])}
	c.slots = c.slots[:half]
	l.chunks = slices.Insert(l.chunks, chunk+1, upper)
	return l.findOrInsert(b)
}

// chunkForAppend returns the last chunk, ready for writing. It first appends a new chunk if the
// last one is full or missing.
func (l *bucketList) chunkForAppend() *bucketChunk {
	switch n := len(l.chunks); {
	case n == 0:
		l.chunks = append(l.chunks, bucketChunk{})
	case len(l.chunks[n-1].buckets()) == maxChunkBuckets:
		l.chunks = append(l.chunks, bucketChunk{slots: make([]idBucket, 0, maxChunkBuckets)})
	}
	return l.writableChunk(len(l.chunks) - 1)
}

// insert inserts an empty bucket with the sort key of b at an index, and returns the new bucket.
func (c *bucketChunk) insert(at int, b *idBucket) *idBucket {
	if len(c.slots) == cap(c.slots) && int(c.start) > len(c.slots)/4 {
		c.slots, c.start = c.slots[:copy(c.slots, c.buckets())], 0
	}
	c.slots = append(c.slots, idBucket{})
	from := c.buckets()[at:]
	if len(from) > 1 {
		copy(from[1:], from)
	}
	from[0] = idBucket{priority: b.priority, at: b.at, idHighBits: b.idHighBits}
	return &from[0]
}

// remove removes the single id that b contains from the list, and reports whether the id was
// present.
func (l *bucketList) remove(b *idBucket) bool {
	if l == nil {
		return false
	}
	if !l.matchesCachedPosition(b) {
		if l.isEmpty() || l.last().before(b) {
			return false
		}
		l.recentChunk, l.recentIndex = l.find(b)
	}
	if l.sharedWithSnapshot {
		l.unshareChunks()
	}
	chunk, at := l.recentChunk, l.recentIndex
	c := l.writableChunk(chunk)
	found := &c.buckets()[at]
	if !found.hasSameKey(b) || found.idBitmap&b.idBitmap == 0 {
		return false
	}
	found.idBitmap &^= b.idBitmap
	if found.idBitmap != 0 {
		return true
	}
	c.slots = slices.Delete(c.slots, int(c.start)+at, int(c.start)+at+1)
	switch remaining := len(c.buckets()); {
	case remaining == 0:
		l.removeChunk(chunk)
	case remaining < cap(c.slots)/8 && len(l.chunks) > 1: // shrink the array, so that a few buckets do not pin a full chunk's memory
		*c = bucketChunk{slots: slices.Clone(c.buckets())}
	}
	return true
}

// popFirst removes and returns the first bucket. The list must not be empty.
func (l *bucketList) popFirst() idBucket {
	if l.sharedWithSnapshot {
		l.unshareChunks()
	}
	c := &l.chunks[0]
	b := c.slots[c.start]
	c.start++
	if int(c.start) == len(c.slots) {
		l.removeChunk(0)
	}
	return b
}

// removeChunk removes a chunk that has become empty. If it is the only chunk, it stays, so that its
// memory can be reused.
func (l *bucketList) removeChunk(chunk int) {
	switch {
	case len(l.chunks) == 1:
		l.chunks[0] = bucketChunk{slots: l.chunks[0].slots[:0], sharedWithSnapshot: l.chunks[0].sharedWithSnapshot}
	case chunk == 0:
		l.chunks[0] = bucketChunk{}
		l.chunks = l.chunks[1:]
	default:
		l.chunks = slices.Delete(l.chunks, chunk, chunk+1)
	}
}

// ascend calls f for each bucket that does not sort before b, in order, until f returns false.
func (l *bucketList) ascend(b *idBucket, f func(*idBucket) bool) {
	if l.isEmpty() || l.last().before(b) {
		return
	}
	for chunk, at := l.find(b); chunk < len(l.chunks); chunk, at = chunk+1, 0 {
		for buckets := l.chunks[chunk].buckets(); at < len(buckets); at++ {
			if !f(&buckets[at]) {
				return
			}
		}
	}
}
