package packed

// A million delayed tasks can become due in one second, in an order that is random on disk. So a packed task becomes
// ready without being rewritten: its location gets a mark, which is applied whenever the task is read. Most are not even
// read, because their outline tells the indexes all that they need.

// A head begins before BlockBytes, which leaves these bits of location.at.
const (
	markBit     = 1 << 31              // the item is marked; local snapshots store this bit
	outlineBits = markBit - BlockBytes // a number from packer.outlines, or 0; local snapshots do not store it
)

func (r location) offset() uint32  { return r.at % BlockBytes }
func (r location) outline() uint32 { return r.at & outlineBits / BlockBytes }
func (r location) marked() bool    { return r.at&markBit != 0 }

// Outline reports whether an existing item is packed, and returns its Format.Outline without reading it. The outline
// can be nil for any item, because a store remembers only a limited number.
func (s *Store[T]) Outline(id uint64) (o any, packed bool) {
	i, _ := s.findPage(id >> idBits)
	at, packed := s.pages[i].locations.get(uint8(id))
	if n := at.outline(); n > 0 {
		o = s.packer.outlines.all[n-1].value
	}
	return o, packed
}

// Mark changes a packed item without rewriting it: from now on, every read applies Format.ApplyMark to it.
func (s *Store[T]) Mark(id uint64) {
	locations := &s.pageFor(id).locations
	r := &locations.items[locations.used.rank(uint8(id))]
	s.packer.outlines.release(r.outline())
	r.at = r.offset() | markBit
}

// outlineTable numbers the distinct outlines from 1, so that a location needs only a few bits for its outline.
type outlineTable struct {
	all     []outlineEntry
	numbers map[any]uint32
	unused  []uint32
}

type outlineEntry struct {
	value    any
	refCount int
}

// acquire adds a reference to an outline, and returns its number, or 0 if the table is full.
func (x *outlineTable) acquire(o any) uint32 {
	n := x.numbers[o]
	if n == 0 {
		switch last := len(x.unused) - 1; {
		case last >= 0:
			n = x.unused[last]
			x.unused = x.unused[:last]
		case len(x.all) == outlineBits/BlockBytes:
			return 0
		default:
			x.all = append(x.all, outlineEntry{})
			n = uint32(len(x.all))
		}
		if x.numbers == nil {
			x.numbers = make(map[any]uint32)
		}
		x.numbers[o] = n
		x.all[n-1].value = o
	}
	x.all[n-1].refCount++
	return n
}

// release undoes acquire. It ignores the number 0.
func (x *outlineTable) release(n uint32) {
	if n == 0 {
		return
	}
	o := &x.all[n-1]
	o.refCount--
	if o.refCount == 0 {
		delete(x.numbers, o.value)
		o.value = nil
		x.unused = append(x.unused, n)
	}
}
