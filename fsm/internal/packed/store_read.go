package packed

import "slices"

// itemReader reads and decodes packed items. It is not safe for concurrent use.
type itemReader[T any] struct {
	blockReader
	decoder             Decoder[T]
	decoderBufferNumber int // selects the memory that decoder reuses for an item, or is NoBuffer to allocate
}

func (s *itemStore[T]) newReader() *itemReader[T] {
	return &itemReader[T]{decoder: s.format.NewDecoder(), decoderBufferNumber: NoBuffer}
}

// reader returns a reader that no other goroutine uses.
func (s *itemStore[T]) reader() *itemReader[T] {
	if s.packing != nil && s.packing.usedByOneGoroutine {
		return s.sharedReader
	}
	return s.newReader()
}

// SetExclusive sets whether a single goroutine has exclusive use of the store. During exclusive
// use, reads share caches, and Accesses counts them.
func (s *itemStore[T]) SetExclusive(exclusive bool) { s.packing.usedByOneGoroutine = exclusive }

// Accesses returns how many reads and writes of single items there have been during exclusive use.
func (s *itemStore[T]) Accesses() int { return s.packing.accessCount }

func (s *itemStore[T]) incrementAccessCount() {
	if s.packing != nil && s.packing.usedByOneGoroutine {
		s.packing.accessCount++
	}
}

// Get returns the item with this ID. Like all reads, it panics with a *SpillError if the disk fails.
func (s *itemStore[T]) Get(id uint64) (item *T, ok bool) {
	item = s.read(id, WithPayload)
	return item, item != nil
}

// Head returns the item with this ID, or nil. If the item is packed, Head does not read its
// payload, and the returned item has zeros of the same length instead. The caller must therefore
// not store the returned item.
func (s *itemStore[T]) Head(id uint64) *T { return s.read(id, WithoutPayload) }

// Reader returns a function like Get or Head, whose calls share what they have read from disk. It
// suits many items with neighbouring IDs, and is valid only until the store changes.
func (s *itemStore[T]) Reader(part Part) func(id uint64) *T {
	var r *itemReader[T]
	return func(id uint64) *T {
		item, loc, packed := s.find(id)
		switch {
		case !packed:
			return item
		case s.blocks[loc.block].hasLargeHeads():
			return s.decodeWithCache(id, loc, part)
		case r == nil:
			r = s.reader()
		}
		return s.mustUnpack(r, id, loc, part)
	}
}

// ReadWith is like Get or Head, but uses the caller's decoder, which can decode a packed item into
// memory of its choice. No other goroutine may use the store meanwhile (see SetExclusive).
func (s *itemStore[T]) ReadWith(decoder Decoder[T], id uint64, part Part) *T {
	saved := s.sharedReader.decoder
	s.sharedReader.decoder = decoder
	item, loc, packed := s.find(id)
	if packed {
		item = s.mustUnpack(s.sharedReader, id, loc, part)
	}
	s.sharedReader.decoder = saved
	return item
}

func (s *itemStore[T]) read(id uint64, part Part) *T {
	item, loc, packed := s.find(id)
	if packed {
		return s.decodeWithCache(id, loc, part)
	}
	return item
}

// find returns either an item's Go value or, if the item is packed, its location in a block. It
// returns neither if the item does not exist.
func (s *itemStore[T]) find(id uint64) (record *T, loc location, packed bool) {
	s.incrementAccessCount()
	i, ok := s.findPage(id >> pageIDBits)
	if !ok {
		return nil, loc, false
	}
	p := s.pages[i].page
	if item, ok := p.unpackedItems.get(uint8(id)); ok {
		return item, loc, false
	}
	loc, packed = p.locations.get(uint8(id))
	return nil, loc, packed
}

// unpack reads and decodes an item.
func (s *itemStore[T]) unpack(r *itemReader[T], id uint64, loc location, part Part) (*T, error) {
	head, payload, err := r.readItem(s.blocks[loc.block], id, int(loc.offset()), part)
	if err != nil {
		return nil, err
	}
	item := r.decoder.Decode(id, head, payload, r.decoderBufferNumber)
	if item == nil {
		return nil, errMalformed
	}
	if loc.isMarked() {
		s.format.ApplyMark(item)
	}
	return item, nil
}

func (s *itemStore[T]) mustUnpack(r *itemReader[T], id uint64, loc location, part Part) *T {
	item, err := s.unpack(r, id, loc, part)
	s.packing.panicOnReadError(err)
	return item
}

// forEachEntry calls f for each item whose ID is at least from, in ID order, until f returns false.
// For a packed item, record is nil and loc is the item's location.
func (s *itemStore[T]) forEachEntry(from uint64, f func(id uint64, record *T, loc location) bool) {
	i, _ := s.findPage(from >> pageIDBits)
	for _, p := range s.pages[i:] {
		for id := max(from, p.pageNumber<<pageIDBits); id>>pageIDBits == p.pageNumber; id++ {
			if !p.visitIfPresent(id, f) {
				return
			}
		}
	}
}

// visitIfPresent calls f if the page has an item with this id. It reports whether the iteration
// should continue, which is the case unless f returns false.
func (p *page[T]) visitIfPresent(id uint64, f func(id uint64, record *T, loc location) bool) bool {
	if record, ok := p.unpackedItems.get(uint8(id)); ok {
		return f(id, record, location{})
	}
	loc, ok := p.locations.get(uint8(id))
	return !ok || f(id, nil, loc)
}

// unpackingVisitor wraps f in a callback for forEachEntry that decodes packed items first.
func (s *itemStore[T]) unpackingVisitor(r *itemReader[T], part Part, f func(uint64, *T) bool) func(uint64, *T, location) bool {
	return func(id uint64, item *T, loc location) bool {
		if item == nil {
			item = s.mustUnpack(r, id, loc, part)
		}
		return f(id, item)
	}
}

// Scan calls f for each item in ID order, until f returns false. An item is valid only until f
// returns.
func (s *itemStore[T]) Scan(f func(id uint64, item *T) bool) {
	r := s.newReader()
	r.decoderBufferNumber = 0
	s.forEachEntry(0, s.unpackingVisitor(r, WithPayload, f))
}

// Next returns the first item whose ID is at least from, or nil. If the item is packed, its payload
// is not read, and is replaced with zeros.
func (s *itemStore[T]) Next(from uint64) (next *T) {
	s.forEachEntry(from, s.unpackingVisitor(s.reader(), WithoutPayload, func(_ uint64, item *T) bool {
		next = item
		return false
	}))
	return next
}

// Descend calls f for each item whose ID is at most from, in descending order, until f returns
// false.
func (s *itemStore[T]) Descend(from uint64, f func(id uint64, item *T) bool) {
	i, ok := s.findPage(from >> pageIDBits)
	if ok {
		i++
	}
	visit := s.unpackingVisitor(s.reader(), WithPayload, f)
	for _, p := range slices.Backward(s.pages[:i]) {
		for id := min(from, p.pageNumber<<pageIDBits|(idsPerPage-1)); id>>pageIDBits == p.pageNumber; id-- {
			if !p.visitIfPresent(id, visit) {
				return
			}
		}
	}
}
