package fsm

import (
	"cmp"
	"slices"
)

// store holds what there can be millions of, tasks or idempotency keys, by id. An item is in one of
// two forms:
//
//	a record   a *T, while it has changed recently
//	packed     bytes in a block, in memory or on disk, and a row of 8 bytes that says where
//
// Set stores a record, and Get decodes what is packed, so callers never see the difference, and
// masters need not agree on it. table_store_pack.go decides when a record is packed.
//
// Items with neighbouring ids share a page. A copy of a store shares all pages that have not changed
// since, and all blocks, which never change.
type store[T any, F format[T]] struct {
	pages  []numberedPage[T] // by number; none is empty
	blocks []*block          // by number; nil: the number is not in use
	n      int
	owner  *owner
	packer *packer // nil in a copy, which is only read
}

// format is how the items of a store are packed.
type format[T any] interface {
	// weigh returns about how much memory the record takes; 0: it has to stay a record.
	weigh(*T) int
	class(*T) blockClass
	// payload returns the part that is only read when the item itself is wanted.
	payload(*T) []byte
	// appendHead appends all the rest.
	appendHead(*blockWriter, *T)
	// decode is the inverse; nil: these are not the bytes of an item. It may keep payload, but not head.
	decode(r *blockReader, id uint64, head, payload []byte) *T
	// marked changes an item whose row has the mark; see table_store_mark.go.
	marked(*T)
	// outline returns the options of an item of which marking needs nothing else, or nil.
	outline(*T) *Options
}

const (
	idBits  = 8 // low bits of an id: its place in its page
	pageIDs = 1 << idBits
)

// owner identifies the store that may change a page.
type owner struct{ _ byte }

// numberedPage is a page with its number: the part of its ids above idBits.
type numberedPage[T any] struct {
	number uint64
	*page[T]
}

type page[T any] struct {
	owner   *owner
	records sparse[*T]
	rows    sparse[row]
	recent  [blockClasses]pageBits // the ids that are in packer.recent
}

// row is where a packed item is: the number of its block, and the offset of its head there.
type row struct{ block, at uint32 }

// Copy returns the items as they are now, for reading.
func (s *store[T, F]) Copy() store[T, F] {
	s.owner = new(owner)
	s.packer.origins = nil // so later blocks share only what the copy has, and a long attempt keeps no old file
	return store[T, F]{pages: slices.Clone(s.pages), blocks: slices.Clone(s.blocks), n: s.n}
}

func (s *store[T, F]) Len() int { return s.n }

// find returns the index of the page with this number, or where to insert it. Ids are dense, so it
// can usually be computed.
func (s *store[T, F]) find(number uint64) (i int, ok bool) {
	if last := len(s.pages) - 1; last >= 0 {
		if back := s.pages[last].number - number; back <= uint64(last) && s.pages[last-int(back)].number == number {
			return last - int(back), true
		}
	}
	return slices.BinarySearchFunc(s.pages, number, func(p numberedPage[T], number uint64) int { return cmp.Compare(p.number, number) })
}

// Get returns the item with this id.
func (s *store[T, F]) Get(id uint64) (item *T, ok bool) {
	item = s.read(id, withPayload)
	return item, item != nil
}

// Head returns the item with this id, or nil. It reads no payload, so the result must not be stored.
func (s *store[T, F]) Head(id uint64) *T { return s.read(id, withoutPayload) }

func (s *store[T, F]) read(id uint64, part itemPart) *T {
	s.countAccess()
	i, ok := s.find(id >> idBits)
	if !ok {
		return nil
	}
	p := s.pages[i].page
	if item, ok := p.records.get(uint8(id)); ok {
		return item
	}
	if at, ok := p.rows.get(uint8(id)); ok {
		return s.mustUnpack(s.reader(), id, at, part)
	}
	return nil
}

func (s *store[T, F]) countAccess() {
	if s.packer != nil && s.packer.exclusive {
		s.packer.accesses++
	}
}

// reader returns a reader for the caller alone. Outside Apply, several goroutines may read at once.
func (s *store[T, F]) reader() *blockReader {
	if s.packer != nil && s.packer.exclusive {
		return &s.packer.reader
	}
	return new(blockReader)
}

// unpack reads and decodes an item.
func (s *store[T, F]) unpack(r *blockReader, id uint64, at row, part itemPart) (*T, error) {
	head, payload, err := r.item(s.blocks[at.block], id, int(at.offset()), part)
	if err != nil {
		return nil, err
	}
	var f F
	item := f.decode(r, id, head, payload)
	if item == nil {
		return nil, errMalformed
	}
	if at.marked() {
		f.marked(item)
	}
	return item, nil
}

func (s *store[T, F]) mustUnpack(r *blockReader, id uint64, at row, part itemPart) *T {
	item, err := s.unpack(r, id, at, part)
	s.packer.mustRead(err)
	return item
}

// own returns the i-th page for changes by s.
func (s *store[T, F]) own(i int) *page[T] {
	p := s.pages[i].page
	if p.owner != s.owner {
		p = &page[T]{owner: s.owner, records: p.records.clone(), rows: p.rows.clone(), recent: p.recent}
		s.pages[i].page = p
	}
	return p
}

// pageFor returns the page of an id for changes by s. If it is new, it must get an item.
func (s *store[T, F]) pageFor(id uint64) *page[T] {
	i, ok := s.find(id >> idBits)
	if !ok {
		s.pages = slices.Insert(s.pages, i, numberedPage[T]{id >> idBits, &page[T]{owner: s.owner}})
	}
	return s.own(i)
}

// Set stores a record under its id, in place of the item that is there.
func (s *store[T, F]) Set(id uint64, item *T) {
	s.countAccess()
	p := s.pageFor(id)
	s.noteOrigin(p, id, item)
	if !p.records.set(uint8(id), item) && !s.dropRow(p, id) {
		s.n++
	}
	s.noteChange(p, id, item)
}

// Delete removes an item, which must exist.
func (s *store[T, F]) Delete(id uint64) {
	i, _ := s.find(id >> idBits)
	p := s.own(i)
	if _, ok := p.records.take(uint8(id)); !ok {
		s.dropRow(p, id)
	} else if len(s.packer.origins) > 0 {
		delete(s.packer.origins, id)
	}
	s.n--
	switch {
	case len(p.records.items)+len(p.rows.items) > 0:
	case i < len(s.pages)/2: // the oldest go first, as a rule
		copy(s.pages[1:], s.pages[:i])
		s.pages[0] = numberedPage[T]{}
		s.pages = s.pages[1:]
	default:
		s.pages = slices.Delete(s.pages, i, i+1)
	}
}

// each calls f with the record or the row of each item from an id on, until it returns false.
func (s *store[T, F]) each(from uint64, f func(id uint64, record *T, at row) bool) {
	i, _ := s.find(from >> idBits)
	for _, p := range s.pages[i:] {
		for id := max(from, p.number<<idBits); id>>idBits == p.number; id++ {
			if !p.visit(id, f) {
				return
			}
		}
	}
}

// visit calls f if the page has this id.
func (p *page[T]) visit(id uint64, f func(id uint64, record *T, at row) bool) bool {
	if record, ok := p.records.get(uint8(id)); ok {
		return f(id, record, row{})
	}
	at, ok := p.rows.get(uint8(id))
	return !ok || f(id, nil, at)
}

// unpacking returns a visitor that calls f with each item in either form.
func (s *store[T, F]) unpacking(r *blockReader, part itemPart, f func(uint64, *T) bool) func(uint64, *T, row) bool {
	return func(id uint64, item *T, at row) bool {
		if item == nil {
			item = s.mustUnpack(r, id, at, part)
		}
		return f(id, item)
	}
}

// Scan calls f with each item, by id, until it returns false. An item is valid only until f returns.
func (s *store[T, F]) Scan(f func(id uint64, item *T) bool) {
	s.each(0, s.unpacking(scanningReader(), withPayload, f))
}

// Next returns the Head of the first item from an id on, or nil.
func (s *store[T, F]) Next(from uint64) (next *T) {
	s.each(from, s.unpacking(s.reader(), withoutPayload, func(_ uint64, item *T) bool {
		next = item
		return false
	}))
	return next
}

// Descend calls f with each item from an id down, until it returns false.
func (s *store[T, F]) Descend(from uint64, f func(id uint64, item *T) bool) {
	i, ok := s.find(from >> idBits)
	if ok {
		i++
	}
	visit := s.unpacking(s.reader(), withPayload, f)
	for _, p := range slices.Backward(s.pages[:i]) {
		for id := min(from, p.number<<idBits|(pageIDs-1)); id>>idBits == p.number; id-- {
			if !p.visit(id, visit) {
				return
			}
		}
	}
}
