package packed

import (
	"cmp"
	"math"
	"slices"
)

// pagedStore implements Store. Items with neighbouring IDs share a page. A Copy shares all pages that have not changed
// since, and all blocks, which never change.
type pagedStore[T any] struct {
	pages  []numberedPage[T] // by number; none is empty
	blocks []*block          // by number; nil: the number is not in use
	count  int
	owner  *pageOwner
	packer *packer // nil in a copy, which is only read

	copiedOutlines []internedValue[any] // of a copy

	format       Format[T]
	encoder      Encoder[T]     // nil in a copy
	summarizer   Summarizer[T]  // may be nil
	sharedReader *itemReader[T] // see SetExclusive
	cache        itemCache[T]
}

// NoMemory is the divisor of a store whose items go to disk immediately.
const NoMemory = math.MaxInt64

// New returns an empty store. Its memory limits, such as Config.Above, are divided by divisor.
func New[T any](format Format[T], divisor int64) Store[T] {
	s := &pagedStore[T]{format: format, encoder: format.NewEncoder(), packer: &packer{limitDivisor: divisor}}
	s.sharedReader = s.newReader()
	return s
}

const (
	pageIDBits = 8 // low bits of an id: its place in its page
	idsPerPage = 1 << pageIDBits
)

// pageOwner identifies the version of a store that may change a page in place. Other versions copy the page first.
type pageOwner struct{ _ byte }

// numberedPage is a page with its number: the part of its ids above pageIDBits.
type numberedPage[T any] struct {
	number uint64
	*page[T]
}

// page holds the items whose IDs differ only in the low pageIDBits. An item has either a record or a location.
type page[T any] struct {
	owner     *pageOwner
	records   sparseArray[*T]
	locations sparseArray[location]
	queued    [numQueueKinds]pageBits // the IDs that are in packer.queues
	changed   pageBits                // the IDs whose records are newer than their entries there
}

// location says where a packed item is: the number of its block, and the offset of its head there. The high bits of the
// offset have other uses (mark.go).
type location struct{ block, offsetAndFlags uint32 }

// Copy returns a read-only copy, which other goroutines may use while s changes.
func (s *pagedStore[T]) Copy() Store[T] {
	s.owner = new(pageOwner)
	s.packer.payloadOrigins = nil // so later blocks share only what the copy has, and a long attempt keeps no old file
	return &pagedStore[T]{
		pages: slices.Clone(s.pages), blocks: slices.Clone(s.blocks), count: s.count, format: s.format,
		copiedOutlines: slices.Clone(s.packer.outlines.entries),
	}
}

// Len returns the number of items.
func (s *pagedStore[T]) Len() int { return s.count }

// findPage returns the index of the page with this number, or where to insert it. Ids are dense, so it
// can usually be computed.
func (s *pagedStore[T]) findPage(number uint64) (i int, ok bool) {
	if last := len(s.pages) - 1; last >= 0 {
		if back := s.pages[last].number - number; back <= uint64(last) && s.pages[last-int(back)].number == number {
			return last - int(back), true
		}
	}
	return slices.BinarySearchFunc(s.pages, number, func(p numberedPage[T], number uint64) int { return cmp.Compare(p.number, number) })
}

// writablePage returns the i-th page, after copying it if a Copy shares it.
func (s *pagedStore[T]) writablePage(i int) *page[T] {
	p := s.pages[i].page
	if p.owner != s.owner {
		p = &page[T]{owner: s.owner, records: p.records.clone(), locations: p.locations.clone(), queued: p.queued, changed: p.changed}
		s.pages[i].page = p
	}
	return p
}

// pageFor returns the writable page of an ID. If that page is new, the caller must add an item to it.
func (s *pagedStore[T]) pageFor(id uint64) *page[T] {
	i, ok := s.findPage(id >> pageIDBits)
	if !ok {
		s.pages = slices.Insert(s.pages, i, numberedPage[T]{id >> pageIDBits, &page[T]{owner: s.owner}})
	}
	return s.writablePage(i)
}

// Set stores a record under its id, in place of the item that is there.
func (s *pagedStore[T]) Set(id uint64, item *T) {
	s.countAccess()
	p := s.pageFor(id)
	s.recordPayloadOrigin(p, id, item)
	if old, ok := p.records.set(uint8(id), item); ok {
		s.subtractFromQueue(old)
	} else if !s.removeLocation(p, id) {
		s.count++
	}
	s.enqueue(p, id, item)
}

// Delete removes an item, which must exist.
func (s *pagedStore[T]) Delete(id uint64) {
	i, _ := s.findPage(id >> pageIDBits)
	p := s.writablePage(i)
	if old, ok := p.records.remove(uint8(id)); ok {
		s.subtractFromQueue(old)
	} else {
		s.removeLocation(p, id)
	}
	if len(s.packer.payloadOrigins) > 0 {
		delete(s.packer.payloadOrigins, id)
	}
	s.count--
	switch {
	case len(p.records.items)+len(p.locations.items) > 0:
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
	Items          int
	Blocks         int
	Bytes          int64 // of all blocks
	MemoryBytes    int64 // of the blocks in memory
	SummaryBytes   int64 // of the summaries of all blocks
	Outlines       int   // distinct outlines; 0 for a Copy
	SharedPayloads int   // records whose payloads are known to be on disk already; 0 for a Copy
}

// Stats counts the packed items and blocks. It takes time in proportion to the number of blocks and pages.
func (s *pagedStore[T]) Stats() (stats Stats) {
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
	if s.packer != nil {
		stats.Outlines = s.packer.outlines.Len()
		stats.SharedPayloads = len(s.packer.payloadOrigins)
	}
	return stats
}
