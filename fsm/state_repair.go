package fsm

import (
	"fmt"
	"slices"
	"sort"
)

// A master repairs a corrupt block by turning its items into records, after which it drops the
// block. The steps are:
//
//	this master   Salvage at index i: intact items become records, the others are Wanted
//	a peer        Supply at an index j ≥ i
//	this master   Repair at an index k ≥ j
//
// Every change of an item removes or marks its location. So an item that still has its location at
// k equals the item that the peer had at j, apart from the mark (C1). A repair has no observable
// effect.

// Wanted lists the items that a master cannot read. Masters exchange it as JSON.
type Wanted struct {
	Format int      // format version of packed items
	Tasks  []uint64 `json:",omitempty"`
	Chunks []uint64 `json:",omitempty"` // ids of blob chunks
	// Keys holds, for each lost idempotency key, the earliest and the latest time at which it can
	// have been created. The key itself is unreadable, and its number is meaningless to another
	// master.
	Keys [][2]int64 `json:",omitempty"`
}

// Len returns how many tasks, chunks and ranges of keys are wanted.
func (w *Wanted) Len() int { return len(w.Tasks) + len(w.Chunks) + len(w.Keys) }

// Salvage turns the intact items of a block into records, and returns a list of the corrupt items.
// The caller must hold the write lock.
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

// firstCreationTime returns the creation time of the first readable request whose number is at
// least number. It returns now if there is none.
func (x *requestTable) firstCreationTime(number uint64, now int64) int64 {
	x.ScanIntact(number, func(_ uint64, r *requestRecord) bool {
		now = r.createdAt
		return false
	})
	return now
}

// creationTimeRange returns the creation times of the nearest readable requests before and after
// the given number.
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

// Supply returns the wanted items that this master can read, encoded for Repair. Each item is
// encoded as its id, the size of its head, its total size, and then a block that holds only that
// item.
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

// Repair replaces the remaining items of a block with those that a peer's Supply returned, and
// reports whether the block could be dropped. This master must have applied every entry that the
// peer had applied. The caller must hold the write lock.
func (m *Machine) Repair(d DiskBlock, items []byte) bool {
	switch d.store {
	case storeKindTasks:
		return m.tasks.Repair(d.DiskBlock, items)
	case storeKindChunks:
		return m.blobs.chunks.Repair(d.DiskBlock, items)
	}
	m.requests.repairBlockFromPeer(d, items)
	return len(m.requests.LiveIDs(d.DiskBlock)) == 0
}

// repairBlockFromPeer replaces the unreadable requests of a block with those in items, which a peer has
// supplied. Request numbers differ between masters, so it matches each request by the bits of its
// id's hash that byID stores. If two supplied requests match, it uses neither.
func (x *requestTable) repairBlockFromPeer(d DiskBlock, items []byte) {
	lost := x.LiveIDs(d.DiskBlock)
	matches := make([][]requestRecord, len(lost))
	x.ScanExported(items, func(_ uint64, r *requestRecord) {
		for number := range x.byID.Find(x.byID.HashKey(r.id)) {
			i := slices.Index(lost, number)
			r.localSeq = number
			if i >= 0 && !slices.Contains(matches[i], *r) {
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
