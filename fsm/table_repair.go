package fsm

import (
	"fmt"
	"slices"
	"sort"
)

// A damaged block is repaired by turning its items into records, after which it is dropped:
//
//	this table    Salvage at index i: intact items become records, the others are Wanted
//	another one   Supply at an index j ≥ i
//	this table    Repair at an index k ≥ j
//
// Every change of an item removes or marks its location. An item that still has its location at k is therefore, but for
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
	case storeKindTasks:
		w.Tasks = m.tasks.Salvage(d.DiskBlock)
	case storeKindChunks:
		w.Chunks = m.blobs.chunks.Salvage(d.DiskBlock)
	default:
		for _, number := range m.requests.Salvage(d.DiskBlock) {
			w.Keys = append(w.Keys, m.requests.creationTimeRange(number, m.now))
		}
		w.Keys = slices.Compact(w.Keys)
	}
	return w
}

// firstCreationTime returns when the first readable request from a number on was created, or else now.
func (x *requestTable) firstCreationTime(number uint64, now int64) int64 {
	x.ScanIntact(number, func(_ uint64, r *requestRecord) bool {
		now = r.createdAt
		return false
	})
	return now
}

// creationTimeRange returns the times of the readable requests before and after one.
func (x *requestTable) creationTimeRange(number uint64, now int64) (span [2]int64) {
	span[1] = x.firstCreationTime(number, now)
	for back := uint64(1); span[0] == 0 && back/2 < number; back *= 2 {
		x.ScanIntact(number-min(back, number), func(n uint64, r *requestRecord) bool {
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
	out := m.blobs.chunks.Export(m.tasks.Export(nil, w.Tasks), w.Chunks)
	x := &m.requests
	for _, span := range w.Keys {
		first := sort.Search(int(x.lastNumber)+1, func(n int) bool { return x.firstCreationTime(uint64(n), m.now) >= span[0] })
		x.ScanIntact(uint64(first), func(number uint64, r *requestRecord) bool {
			if r.createdAt <= span[1] {
				out = x.ExportItem(out, number, r)
			}
			return r.createdAt <= span[1]
		})
	}
	return out, nil
}

// Repair replaces the items that are left in a block by those that another table has supplied, and reports
// whether the block is gone. This table must have applied every entry that the other one had. It needs the
// write lock.
func (m *Machine) Repair(d DiskBlock, items []byte) bool {
	switch d.store {
	case storeKindTasks:
		return m.tasks.Repair(d.DiskBlock, items)
	case storeKindChunks:
		return m.blobs.chunks.Repair(d.DiskBlock, items)
	}
	m.requests.repair(d, items)
	return len(m.requests.LiveIDs(d.DiskBlock)) == 0
}

// repair recognizes a lost request by the part of its hash that the index has. If two match, it takes neither.
func (x *requestTable) repair(d DiskBlock, items []byte) {
	lost := x.LiveIDs(d.DiskBlock)
	matches := make([][]requestRecord, len(lost))
	x.ScanExported(items, func(_ uint64, r *requestRecord) {
		for number := range x.byID.Find(x.byID.HashKey(r.id)) {
			i := slices.Index(lost, number)
			if r.number = number; i >= 0 && !slices.Contains(matches[i], *r) {
				matches[i] = append(matches[i], *r)
			}
		}
	})
	for i, number := range lost {
		if len(matches[i]) == 1 {
			x.Set(number, &matches[i][0])
		}
	}
}
