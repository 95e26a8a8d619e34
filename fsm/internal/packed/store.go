package packed

import (
	"cmp"
	"math"
	"slices"
)

// itemStore implements Store. Items with adjacent IDs share a page. A Copy shares all blocks,
// which are immutable, and all pages that have not changed since the copy was made.
type itemStore[T any] struct {
	pages     []numberedPage[T] // sorted by pageNumber; no page is empty
	blocks    []*block          // indexed by number; nil if the number is not in use
	itemCount int
	owner     *copyOnWriteOwner
	packing   *packingState // nil in a copy, which is read-only

	// internedOutlinesCopy is set only in a read-only copy of a store, which has no packingState.
	// It holds the outlines that the original store had interned. An outline is the fields that
	// many items have in common (see Format.Outline).
	internedOutlinesCopy []internedValue[any]

	format       Format[T]
	encoder      Encoder[T]     // nil in a read-only store that Copy has returned
	summarizer   Summarizer[T]  // may be nil
	sharedReader *itemReader[T] // the reader that is reused while one goroutine has exclusive use of the store
	cache        itemCache[T]
}

// NoMemory is the value of New's divisor argument that reduces the store's memory limits to zero,
// so that its items go to disk immediately.
const NoMemory = math.MaxInt64

// New returns an empty store. Its memory limits, such as Config.Above, are divided by divisor.
func New[T any](format Format[T], divisor int64) Store[T] {
	s := &itemStore[T]{format: format, encoder: format.NewEncoder(), packing: &packingState{memoryLimitDivisor: divisor}}
	s.sharedReader = s.newReader()
	return s
}

const (
	pageIDBits = 8 // how many low bits of an id are its slot in its page
	idsPerPage = 1 << pageIDBits
)

// copyOnWriteOwner identifies the version of a store that may change a page in place. Other versions must
// copy the page first.
type copyOnWriteOwner struct{ _ byte }

// numberedPage is a page together with its number, which is any of its ids shifted right by
// pageIDBits.
type numberedPage[T any] struct {
	pageNumber uint64
	*page[T]
}

// page holds the items whose IDs differ only in their lowest pageIDBits bits. For each item, it has
// either the item's Go value or the item's location in a block.
type page[T any] struct {
	copyOnWriteOwner *copyOnWriteOwner
	unpackedItems    sparseArray[*T]
	locations        sparseArray[location]
	// for each queue of items that wait to be packed, the IDs that have an entry in it
	idsInPackQueue     [numPackQueues]pageBitmap
	changedSinceQueued pageBitmap // the IDs whose items have changed since they were queued for packing
}

// location identifies a packed item by the number of its block and its offset in that block. The
// high bits of offsetAndFlags hold flags, and a reference to the fields that the item has in common
// with many others (see mark.go).
type location struct{ block, offsetAndFlags uint32 }

// Copy returns a read-only copy, which other goroutines may use while s changes.
func (s *itemStore[T]) Copy() Store[T] {
	s.owner = new(copyOnWriteOwner)
	// Discard the remembered disk positions of the changed items' payloads. This has two effects.
	// Blocks that are written later reuse only payloads that the returned copy refers to as well.
	// And a long-running task does not keep an old file alive.
	s.packing.payloadOnDiskByID = nil
	return &itemStore[T]{
		pages: slices.Clone(s.pages), blocks: slices.Clone(s.blocks), itemCount: s.itemCount, format: s.format,
		internedOutlinesCopy: slices.Clone(s.packing.outlineInterner.entries),
	}
}

// Len returns the number of items.
func (s *itemStore[T]) Len() int { return s.itemCount }

// findPage returns the index of the page with this number, or the index at which to insert it. IDs
// are dense, so the index can usually be computed without a search.
func (s *itemStore[T]) findPage(number uint64) (i int, ok bool) {
	if last := len(s.pages) - 1; last >= 0 {
		if back := s.pages[last].pageNumber - number; back <= uint64(last) && s.pages[last-int(back)].pageNumber == number {
			return last - int(back), true
		}
	}
	return slices.BinarySearchFunc(s.pages, number, func(p numberedPage[T], number uint64) int { return cmp.Compare(p.pageNumber, number) })
}

// writablePage returns the i-th page, after copying it if a Copy shares it.
func (s *itemStore[T]) writablePage(i int) *page[T] {
	p := s.pages[i].page
	if p.copyOnWriteOwner != s.owner {
		p = &page[T]{copyOnWriteOwner: s.owner, unpackedItems: p.unpackedItems.clone(), locations: p.locations.clone(), idsInPackQueue: p.idsInPackQueue, changedSinceQueued: p.changedSinceQueued}
		s.pages[i].page = p
	}
	return p
}

// pageFor returns the writable page of an ID. If that page is new, the caller must add an item to it.
func (s *itemStore[T]) pageFor(id uint64) *page[T] {
	i, ok := s.findPage(id >> pageIDBits)
	if !ok {
		s.pages = slices.Insert(s.pages, i, numberedPage[T]{id >> pageIDBits, &page[T]{copyOnWriteOwner: s.owner}})
	}
	return s.writablePage(i)
}

// Set stores an item, and replaces any existing item with that ID. The item stays a Go value until
// it is packed into a block later.
func (s *itemStore[T]) Set(id uint64, item *T) {
	s.incrementAccessCount()
	p := s.pageFor(id)
	s.rememberPayloadOnDisk(p, id, item)
	if old, ok := p.unpackedItems.set(uint8(id), item); ok {
		s.subtractFromPackQueueTotals(old)
	} else if !s.removeLocation(p, id) {
		s.itemCount++
	}
	s.enqueueForPacking(p, id, item)
}

// Delete removes an item, which must exist.
func (s *itemStore[T]) Delete(id uint64) {
	i, _ := s.findPage(id >> pageIDBits)
	p := s.writablePage(i)
	if old, ok := p.unpackedItems.remove(uint8(id)); ok {
		s.subtractFromPackQueueTotals(old)
	} else {
		s.removeLocation(p, id)
	}
	if len(s.packing.payloadOnDiskByID) > 0 {
		delete(s.packing.payloadOnDiskByID, id)
	}
	s.itemCount--
	switch {
	case len(p.unpackedItems.items)+len(p.locations.items) > 0:
	case i < len(s.pages)/2: // the oldest pages are usually removed first
		copy(s.pages[1:], s.pages[:i])
		s.pages[0] = numberedPage[T]{}
		s.pages = s.pages[1:]
	default:
		s.pages = slices.Delete(s.pages, i, i+1)
	}
}

// Stats describes the packed part of a store.
type Stats struct {
	Items        int
	Blocks       int
	Bytes        int64 // the size of all blocks
	MemoryBytes  int64 // the size of the blocks in memory
	SummaryBytes int64 // the size of the summaries of all blocks
	// Outlines is the number of distinct outlines in memory. An outline holds the fields that many
	// items have in common (see Format.Outline). It is 0 in a read-only copy.
	Outlines int
	// SharedPayloads is the number of payloads on disk that the store plans to reuse. Each belongs
	// to an item that has changed, and that waits to be packed again. It is 0 in a read-only copy.
	SharedPayloads int
}

// Stats counts the packed items and blocks. It takes time in proportion to the number of blocks and pages.
func (s *itemStore[T]) Stats() (stats Stats) {
	for _, p := range s.pages {
		stats.Items += len(p.locations.items)
	}
	for _, b := range s.blocks {
		if b != nil {
			stats.Blocks++
			stats.Bytes += int64(b.size)
			stats.MemoryBytes += b.memoryBytes()
			stats.SummaryBytes += b.summaryBytes()
		}
	}
	if s.packing != nil {
		stats.Outlines = s.packing.outlineInterner.Len()
		stats.SharedPayloads = len(s.packing.payloadOnDiskByID)
	}
	return stats
}
