package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"github.com/taskraft/taskraft/fsm/internal/index"
)

// A damaged block is repaired by turning its items into records, after which it is dropped:
//
//	this table    Salvage at index i: intact items become records, the others are Wanted
//	another one   Supply at an index j ≥ i
//	this table    Repair at an index k ≥ j
//
// Every change of an item removes or marks its row. An item that still has its row at k is therefore, but for
// the mark, the item that the other table had at j (C1). Nothing that can be observed changes.

// Wanted names items that a table cannot read. Masters exchange it as JSON.
type Wanted struct {
	Format int      // of packed items
	Tasks  []uint64 `json:",omitempty"`
	Chunks []uint64 `json:",omitempty"` // of blobs
	// Keys has the earliest and the latest time at which each idempotency key can have been created. The
	// key itself is lost, and its number means nothing to another table.
	Keys [][2]int64 `json:",omitempty"`
}

// Len returns how many tasks, chunks and ranges of keys are wanted.
func (w *Wanted) Len() int { return len(w.Tasks) + len(w.Chunks) + len(w.Keys) }

// Salvage turns the intact items of a block into records, and returns the others. It needs the write lock.
func (m *Machine) Salvage(d DiskBlock) *Wanted {
	w := &Wanted{Format: localVersion}
	switch d.store {
	case storeOfTasks:
		w.Tasks = m.tasks.salvage(d)
	case storeOfChunks:
		w.Chunks = m.blobs.chunks.salvage(d)
	default:
		for _, number := range m.requests.salvage(d) {
			w.Keys = append(w.Keys, m.requests.createdAround(number, m.now))
		}
		w.Keys = slices.Compact(w.Keys)
	}
	return w
}

// rowsIn returns the items that are still in a block.
func (s *store[T, F]) rowsIn(d DiskBlock) (items []blockItem) {
	if int(d.number) >= len(s.blocks) || s.blocks[d.number] != d.block {
		return nil
	}
	for _, p := range s.pages { // the ids in the block itself may be damaged
		if !slices.ContainsFunc(p.rows.items, func(at row) bool { return at.block == d.number }) {
			continue
		}
		for low := range uint64(pageIDs) {
			if at, ok := p.rows.get(uint8(low)); ok && at.block == d.number {
				items = append(items, blockItem{p.number<<idBits | low, at.at})
			}
		}
	}
	return items
}

func (s *store[T, F]) salvage(d DiskBlock) (lost []uint64) {
	r := new(blockReader)
	for _, it := range s.rowsIn(d) {
		if item, err := s.unpack(r, it.id, row{d.number, it.at}, withPayload); err == nil {
			s.Set(it.id, item)
		} else {
			lost = append(lost, it.id)
		}
	}
	return lost
}

// intact calls f with each item from an id on that can be read, until it returns false.
func (s *store[T, F]) intact(from uint64, f func(id uint64, item *T) bool) {
	r := new(blockReader)
	s.each(from, func(id uint64, item *T, at row) bool {
		if item == nil {
			item, _ = s.unpack(r, id, at, withPayload)
		}
		return item == nil || f(id, item)
	})
}

// createdFrom returns when the first readable request from a number on was created, or else now.
func (x *requestTable) createdFrom(number uint64, now int64) int64 {
	x.intact(number, func(_ uint64, r *request) bool {
		now = r.createdAt
		return false
	})
	return now
}

// createdAround returns the times of the readable requests before and after one.
func (x *requestTable) createdAround(number uint64, now int64) (span [2]int64) {
	span[1] = x.createdFrom(number, now)
	for back := uint64(1); span[0] == 0 && back/2 < number; back *= 2 {
		x.intact(number-min(back, number), func(n uint64, r *request) bool {
			if n < number {
				span[0] = r.createdAt
			}
			return n < number
		})
	}
	return span
}

// Supply returns the wanted items that this table can read, for Repair. Each is a block of its own,
// after its id and the sizes of its head and of the whole.
func (m *Machine) Supply(w *Wanted) ([]byte, error) {
	if w.Format != localVersion {
		return nil, fmt.Errorf("packed items of format %d are wanted, this version has format %d", w.Format, localVersion)
	}
	out := m.blobs.chunks.supply(m.tasks.supply(nil, w.Tasks), w.Chunks)
	x := &m.requests
	for _, span := range w.Keys {
		first := sort.Search(int(x.last)+1, func(n int) bool { return x.createdFrom(uint64(n), m.now) >= span[0] })
		x.intact(uint64(first), func(number uint64, r *request) bool {
			if r.createdAt <= span[1] {
				out = x.appendAlone(out, number, r)
			}
			return r.createdAt <= span[1]
		})
	}
	return out, nil
}

// supply appends those of the items that it can read.
func (s *store[T, F]) supply(out []byte, ids []uint64) []byte {
	for _, id := range ids {
		s.intact(id, func(found uint64, item *T) bool {
			if found == id {
				out = s.appendAlone(out, id, item)
			}
			return false
		})
	}
	return out
}

// appendAlone appends an item, unless it cannot be packed. Then it has changed since it was.
func (s *store[T, F]) appendAlone(out []byte, id uint64, item *T) []byte {
	var f F
	if f.weigh(item) == 0 {
		return out
	}
	var w blockWriter
	w.begin(id, f.payload(item))
	f.appendHead(&w, item)
	w.end()
	b := w.describe()
	for _, n := range [...]uint64{id, uint64(b.headBytes), uint64(b.size)} {
		out = binary.AppendUvarint(out, n)
	}
	return append(append(out, w.Buf...), f.payload(item)...)
}

// supplied calls f with each intact item that appendAlone has written.
func (s *store[T, F]) supplied(items []byte, f func(id uint64, item *T)) {
	for c := (cursor{b: items}); !c.done(); {
		id, headBytes, size := c.number(), c.number(), c.count()
		if c.bad || headBytes > uint64(size) {
			return
		}
		alone := store[T, F]{blocks: []*block{{piece: bytes.NewReader(c.take(size)), headBytes: uint32(headBytes), size: uint32(size), items: 1}}}
		if item, err := alone.unpack(new(blockReader), id, row{}, withPayload); err == nil {
			f(id, item)
		}
	}
}

// Repair replaces the items that are left in a block by those that another table has supplied, and reports
// whether the block is gone. This table must have applied every entry that the other one had. It needs the
// write lock.
func (m *Machine) Repair(d DiskBlock, items []byte) bool {
	switch d.store {
	case storeOfTasks:
		return m.tasks.repairByID(d, items)
	case storeOfChunks:
		return m.blobs.chunks.repairByID(d, items)
	}
	m.requests.repair(d, items)
	return len(m.requests.rowsIn(d)) == 0
}

// repairByID is Repair for a store whose ids are the same on every master.
func (s *store[T, F]) repairByID(d DiskBlock, items []byte) bool {
	var f F
	lost := s.rowsIn(d)
	s.supplied(items, func(id uint64, item *T) {
		if i := slices.IndexFunc(lost, func(it blockItem) bool { return it.id == id }); i >= 0 {
			if (row{at: lost[i].at}).marked() {
				f.marked(item)
			}
			s.Set(id, item)
		}
	})
	return len(s.rowsIn(d)) == 0
}

// repair recognizes a lost request by the part of its hash that the index has. If two match, it takes neither.
func (x *requestTable) repair(d DiskBlock, items []byte) {
	lost := x.rowsIn(d)
	matches := make([][]request, len(lost))
	x.supplied(items, func(_ uint64, r *request) {
		for number := range x.byID.Find(index.HashOf(r.id)) {
			i := slices.IndexFunc(lost, func(it blockItem) bool { return it.id == number })
			if r.number = number; i >= 0 && !slices.Contains(matches[i], *r) {
				matches[i] = append(matches[i], *r)
			}
		}
	})
	for i, it := range lost {
		if len(matches[i]) == 1 {
			x.Set(it.id, &matches[i][0])
		}
	}
}
