package index

import "slices"

// bucketList is a sorted list of buckets, in chunks. Where tasks are spread over many queues each has
// a bucket of its own, so there are millions: they lie side by side and have no pointers for the
// garbage collector to follow. Adding at the end and taking from the front need no search.
type bucketList struct {
	chunks []bucketChunk // none is empty, unless it is the only one

	// Where the last search of a change ended: the next one is mostly for the same bucket.
	recentChunk, recentIndex int

	shared bool // a frozen copy has the same chunks
}

// maxChunkBuckets is how many buckets a chunk has at most: 3 KiB.
const maxChunkBuckets = 128

// bucketChunk is a part of a bucketList.
type bucketChunk struct {
	all    []idBucket
	start  int32 // so many at the front are no longer in the list
	shared bool  // a frozen copy has the same buckets
}

func (c *bucketChunk) buckets() []idBucket { return c.all[c.start:] }

func (c *bucketChunk) last() *idBucket { return &c.all[len(c.all)-1] }

func (l *bucketList) empty() bool { return l == nil || len(l.chunks) == 0 || len(l.chunks[0].all) == 0 }

// last returns the last bucket; there must be one.
func (l *bucketList) last() *idBucket { return l.chunks[len(l.chunks)-1].last() }

// find returns the chunk and the index in its buckets of the first bucket that is not before b. There
// must be one.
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

// isRecent reports whether the bucket that was searched for last has the place of b.
func (l *bucketList) isRecent(b *idBucket) bool {
	if l.recentChunk >= len(l.chunks) {
		return false
	}
	buckets := l.chunks[l.recentChunk].buckets()
	return l.recentIndex < len(buckets) && buckets[l.recentIndex].hasSameKey(b)
}

// findOrInsert returns the bucket that has the place of b, valid until the next change. If there was none,
// it has no ids and must get some.
func (l *bucketList) findOrInsert(b *idBucket) *idBucket {
	if l.shared {
		l.unshareChunks()
	}
	if l.isRecent(b) {
		return &l.writableChunk(l.recentChunk).buckets()[l.recentIndex]
	}
	if l.empty() || l.last().before(b) {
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
	upper := bucketChunk{all: slices.Clone(c.all[half:])}
	c.all = c.all[:half]
	l.chunks = slices.Insert(l.chunks, chunk+1, upper)
	return l.findOrInsert(b)
}

// chunkForAppend returns the last chunk, a new one unless that has room.
func (l *bucketList) chunkForAppend() *bucketChunk {
	switch n := len(l.chunks); {
	case n == 0:
		l.chunks = append(l.chunks, bucketChunk{})
	case len(l.chunks[n-1].buckets()) == maxChunkBuckets:
		l.chunks = append(l.chunks, bucketChunk{all: make([]idBucket, 0, maxChunkBuckets)})
	}
	return l.writableChunk(len(l.chunks) - 1)
}

// insert inserts a bucket without ids that has the place of b.
func (c *bucketChunk) insert(at int, b *idBucket) *idBucket {
	if len(c.all) == cap(c.all) && int(c.start) > len(c.all)/4 {
		c.all, c.start = c.all[:copy(c.all, c.buckets())], 0
	}
	c.all = append(c.all, idBucket{})
	from := c.buckets()[at:]
	if len(from) > 1 {
		copy(from[1:], from)
	}
	from[0] = idBucket{priority: b.priority, at: b.at, base: b.base}
	return &from[0]
}

// remove removes the one id of b, and reports whether it was there.
func (l *bucketList) remove(b *idBucket) bool {
	if l == nil {
		return false
	}
	if !l.isRecent(b) {
		if l.empty() || l.last().before(b) {
			return false
		}
		l.recentChunk, l.recentIndex = l.find(b)
	}
	if l.shared {
		l.unshareChunks()
	}
	chunk, at := l.recentChunk, l.recentIndex
	c := l.writableChunk(chunk)
	found := &c.buckets()[at]
	if !found.hasSameKey(b) || found.ids&b.ids == 0 {
		return false
	}
	if found.ids &^= b.ids; found.ids != 0 {
		return true
	}
	c.all = slices.Delete(c.all, int(c.start)+at, int(c.start)+at+1)
	switch remaining := len(c.buckets()); {
	case remaining == 0:
		l.removeChunk(chunk)
	case remaining < cap(c.all)/8 && len(l.chunks) > 1: // a few that stay must not keep the memory of many
		*c = bucketChunk{all: slices.Clone(c.buckets())}
	}
	return true
}

// popFirst removes the first bucket; there must be one.
func (l *bucketList) popFirst() idBucket {
	if l.shared {
		l.unshareChunks()
	}
	c := &l.chunks[0]
	b := c.all[c.start]
	c.start++
	if int(c.start) == len(c.all) {
		l.removeChunk(0)
	}
	return b
}

// removeChunk removes a chunk without buckets. The only one keeps its memory.
func (l *bucketList) removeChunk(chunk int) {
	switch {
	case len(l.chunks) == 1:
		l.chunks[0] = bucketChunk{all: l.chunks[0].all[:0], shared: l.chunks[0].shared}
	case chunk == 0:
		l.chunks[0] = bucketChunk{}
		l.chunks = l.chunks[1:]
	default:
		l.chunks = slices.Delete(l.chunks, chunk, chunk+1)
	}
}

// ascend calls f with each bucket that is not before b, until it returns false.
func (l *bucketList) ascend(b *idBucket, f func(*idBucket) bool) {
	if l.empty() || l.last().before(b) {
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
