package fsm

// A million delayed tasks can be due in one second, in no order that a disk likes. So a packed task becomes ready
// without being written: its row gets a mark, which format.marked applies whenever the task is read. Most are not
// even read, because their row names their options, and the indexes need nothing else.

// A head begins before blockBytes, which leaves these bits of row.at.
const (
	rowMark    = 1 << 31              // local snapshots keep it
	rowOutline = rowMark - blockBytes // a number of packer.outlines, or 0; they do not
)

func (r row) offset() uint32  { return r.at % blockBytes }
func (r row) outline() uint32 { return r.at & rowOutline / blockBytes }
func (r row) marked() bool    { return r.at&rowMark != 0 }

// outlineOf returns format.outline of a packed item. It may be nil for any item.
func (s *store[T, F]) outlineOf(id uint64) (o *Options, packed bool) {
	i, _ := s.find(id >> idBits)
	at, packed := s.pages[i].rows.get(uint8(id))
	if n := at.outline(); n > 0 {
		o = s.packer.outlines.all[n-1].options
	}
	return o, packed
}

// mark marks the row of an item, which must be packed.
func (s *store[T, F]) mark(id uint64) {
	rows := &s.pageFor(id).rows
	r := &rows.items[rows.used.rank(uint8(id))]
	s.packer.outlines.release(r.outline())
	r.at = r.offset() | rowMark
}

// outlines numbers the options that rows name, from 1.
type outlines struct {
	all     []outline
	numbers map[*Options]uint32
	unused  []uint32
}

type outline struct {
	options *Options
	rows    int
}

// acquire returns the number of the options for one more row; 0: there are too many.
func (x *outlines) acquire(o *Options) uint32 {
	n := x.numbers[o]
	if n == 0 {
		switch last := len(x.unused) - 1; {
		case last >= 0:
			n, x.unused = x.unused[last], x.unused[:last]
		case len(x.all) == rowOutline/blockBytes:
			return 0
		default:
			x.all = append(x.all, outline{})
			n = uint32(len(x.all))
		}
		if x.numbers == nil {
			x.numbers = make(map[*Options]uint32)
		}
		x.numbers[o], x.all[n-1].options = n, o
	}
	x.all[n-1].rows++
	return n
}

func (x *outlines) release(n uint32) {
	if n == 0 {
		return
	}
	o := &x.all[n-1]
	if o.rows--; o.rows == 0 {
		delete(x.numbers, o.options)
		o.options, x.unused = nil, append(x.unused, n)
	}
}
