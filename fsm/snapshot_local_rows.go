package fsm

import (
	"cmp"

	"github.com/taskraft/taskraft/fsm/internal/base"
)

// Reading and decoding the heads of a local snapshot takes nearly as long as building the indexes from them. So the
// next rows are read while the last ones are added.

// rowsAhead is how many rows are read at a time, and up to eight times as many in a large record. Waking another
// core can take as long as reading a few hundred.
const rowsAhead = 512

// blocksAhead is how many blocks are requested from the disk together.
const blocksAhead = 32

// readRow is a row with its item.
type readRow[T any] struct {
	id   uint64
	at   row
	item *T
}

// rowReader reads the items of a record of rows. It changes nothing that adding them uses.
type rowReader[T any, F format[T]] struct {
	store  *store[T, F]
	reader *blockReader
	loader *loader // only for prefetch
	part   itemPart
	rows   cursor
	id     uint64
	err    error
}

// read appends the next items to out. Tasks are decoded into the buffers.
func (r *rowReader[T, F]) read(out []readRow[T], buffers []taskBuffer) []readRow[T] {
	for c, blocks := &r.rows, r.store.blocks; len(out) < len(buffers) && !c.done(); {
		r.id += c.number()
		number, offset := c.number(), c.number()
		if c.bad || number >= uint64(len(blocks)) || blocks[number] == nil || offset&^rowMark >= blockBytes {
			r.err = base.ErrInconsistent
			break
		}
		r.loader.prefetch(blocks, int(number))
		at := row{uint32(number), uint32(offset)}
		r.reader.into = &buffers[len(out)]
		item, err := r.store.unpack(r.reader, r.id, at, r.part)
		if err != nil {
			r.err = damagedFile(err)
			break
		}
		out = append(out, readRow[T]{r.id, at, item})
	}
	return out
}

// prefetch requests the heads of a block and its successors, which mostly have the next ids. The kernel's own
// read-ahead would also fetch the payloads between them, and wait for the disk much more often.
func (l *loader) prefetch(blocks []*block, number int) {
	if l.spill.Prefetch == nil || l.whole != nil || blocks[number] == l.lastBlock {
		return
	}
	if l.lastBlock = blocks[number]; l.prefetched == nil {
		l.prefetched = make(map[*block]bool)
	}
	for group := number / blocksAhead * blocksAhead; group <= number+blocksAhead && group < len(blocks); group += blocksAhead {
		if l.prefetched[blocks[group]] {
			continue
		}
		l.prefetched[blocks[group]] = true
		for _, b := range blocks[group:min(group+blocksAhead, len(blocks))] {
			if b != nil && b.piece != nil {
				l.spill.Prefetch(b.piece, int64(b.headBytes))
			}
		}
	}
}

// loadRows adds rows behind the last id to a store, and calls add with the item of each, which moves last on.
func loadRows[T any, F format[T]](l *loader, s *store[T, F], rows []byte, last *uint64, add func(*T) error) error {
	n, beside := rowsAhead*min(1+8*len(rows)/rowsAtOnce, 8), l.spill.Beside
	if l.whole != nil || beside == nil { // payloads can be large
		n, beside = 1, func(other, own func()) { own(); other() }
	}
	if len(l.buffers) < 2*n {
		l.buffers = make([]taskBuffer, 2*n)
	}
	r := rowReader[T, F]{store: s, reader: l.reader, loader: l, part: l.whole != nil, rows: cursor{b: rows}}
	used, free := l.buffers[:n], l.buffers[n:2*n]
	var next []readRow[T]
	var err error
	ready := r.read(nil, used)
	readNext := func() { next = r.read(next[:0], free) }
	addReady := func() {
		for i := 0; i < len(ready) && err == nil; i++ {
			it := &ready[i]
			if it.id <= *last {
				err = base.ErrInconsistent
				return
			}
			if l.whole == nil {
				s.addRow(s.pageFor(it.id), it.id, it.at, it.item)
				s.n++
			}
			err = add(it.item)
		}
	}
	for err == nil && r.err == nil {
		if r.rows.done() {
			addReady()
			break
		}
		beside(readNext, addReady)
		ready, next, used, free = next, ready, free, used
	}
	return cmp.Or(err, r.err)
}
