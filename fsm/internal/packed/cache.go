package packed

// minCachedHeadBytes decides which decoded items are worth caching. The items of a block are cached
// only if their average encoded size, without the payload, is at least this large.
const minCachedHeadBytes = 2 << 10

// Locker has the methods of sync.Locker.
type Locker interface {
	Lock()
	Unlock()
}

// itemCache holds large packed items that were read recently, so that they are not decoded for each
// read. It is cleared when it is full, and once every manyPartItemGracePeriod.
type itemCache[T any] struct {
	items       map[uint64]cachedItem[T]
	memoryBytes int64
	lastResetAt int64 // when the cache was last emptied, on the state machine's clock
}

type cachedItem[T any] struct {
	item            *T
	includesPayload Part
}

func (c *itemCache[T]) reset(now int64) { *c = itemCache[T]{lastResetAt: now} }

// evict removes an item that has changed.
func (c *itemCache[T]) evict(id uint64) {
	if len(c.items) > 0 {
		delete(c.items, id)
	}
}

// hasLargeHeads reports whether the block's items are cached once they are decoded.
func (b *block) hasLargeHeads() bool { return b.headBytes >= minCachedHeadBytes*uint32(b.itemCount) }

// decodeWithCache is like mustUnpack, but caches the decoded item if the items of its block are large
// (see minCachedHeadBytes).
func (s *itemStore[T]) decodeWithCache(id uint64, loc location, part Part) *T {
	if !s.blocks[loc.block].hasLargeHeads() || !s.lockCache() {
		return s.mustUnpack(s.reader(), id, loc, part)
	}
	found := s.cache.items[id]
	s.unlockCache()
	if found.item != nil && (found.includesPayload == WithPayload || part == WithoutPayload) {
		return found.item
	}

	item := s.mustUnpack(s.reader(), id, loc, part)
	size := int64(s.format.MemorySize(item))
	s.lockCache()
	defer s.unlockCache()
	if s.cache.memoryBytes+size > s.packing.unpackedBytesLimit(manyPartItemQueue)/2 {
		s.cache.reset(s.packing.lastReportedTime)
	}
	if s.cache.items == nil {
		s.cache.items = make(map[uint64]cachedItem[T])
	}
	s.cache.items[id] = cachedItem[T]{item, part}
	s.cache.memoryBytes += size
	return item
}

// lockCache reports whether the caller may use the cache. If so, it must call unlockCache.
func (s *itemStore[T]) lockCache() bool {
	switch p := s.packing; {
	case p == nil:
		return false
	case p.usedByOneGoroutine:
		return true
	case p.config == nil || p.config.CacheLock == nil:
		return false
	}
	s.packing.config.CacheLock.Lock()
	return true
}

func (s *itemStore[T]) unlockCache() {
	if !s.packing.usedByOneGoroutine {
		s.packing.config.CacheLock.Unlock()
	}
}
