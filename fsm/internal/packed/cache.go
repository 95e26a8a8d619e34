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
// read. It is cleared when it is full, and once every longRecordGracePeriod.
type itemCache[T any] struct {
	items       map[uint64]cachedItem[T]
	bytes       int64
	lastResetAt int64 // when the cache was last emptied, on the state machine's clock
}

type cachedItem[T any] struct {
	item *T
	part Part
}

func (c *itemCache[T]) reset(now int64) { *c = itemCache[T]{lastResetAt: now} }

// evict removes an item that has changed.
func (c *itemCache[T]) evict(id uint64) {
	if len(c.items) > 0 {
		delete(c.items, id)
	}
}

// unpackCached is like mustUnpack, but caches the decoded item if the items of its block are large
// (see minCachedHeadBytes).
func (s *pagedStore[T]) unpackCached(id uint64, loc location, part Part) *T {
	b := s.blocks[loc.block]
	if b.headBytes < minCachedHeadBytes*uint32(b.itemCount) || !s.lockCache() {
		return s.mustUnpack(s.reader(), id, loc, part)
	}
	found := s.cache.items[id]
	s.unlockCache()
	if found.item != nil && (found.part == WithPayload || part == WithoutPayload) {
		return found.item
	}

	item := s.mustUnpack(s.reader(), id, loc, part)
	size := int64(s.format.MemorySize(item))
	s.lockCache()
	defer s.unlockCache()
	if s.cache.bytes+size > s.packer.recordLimit(longRecordQueue)/2 {
		s.cache.reset(s.packer.now)
	}
	if s.cache.items == nil {
		s.cache.items = make(map[uint64]cachedItem[T])
	}
	s.cache.items[id] = cachedItem[T]{item, part}
	s.cache.bytes += size
	return item
}

// lockCache reports whether the caller may use the cache. If so, it must call unlockCache.
func (s *pagedStore[T]) lockCache() bool {
	switch p := s.packer; {
	case p == nil:
		return false
	case p.exclusive:
		return true
	case p.config == nil || p.config.CacheLock == nil:
		return false
	}
	s.packer.config.CacheLock.Lock()
	return true
}

func (s *pagedStore[T]) unlockCache() {
	if !s.packer.exclusive {
		s.packer.config.CacheLock.Unlock()
	}
}
