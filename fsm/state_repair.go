package fsm

import (
	"fmt"
	"slices"
	"sort"
)

// This file repairs a corrupt storage block. The master replaces each item of the block (a task, an
// idempotency key or a blob chunk) with a decoded copy in memory, and then drops the block. There
// are three steps:
//   - At log index i, this master calls Salvage. It copies the intact items, and lists the others
//     as Wanted.
//   - At an index j ≥ i, a peer calls Supply, which encodes its own copies of the wanted items.
//   - At an index k ≥ j, this master calls Repair with those copies.
//
// Every change of an item either removes its location in the block, or sets a mark on that
// location. Masters have equal states at equal indexes (C1). An item that is still in the block at
// k therefore equals the peer's item at j, apart from the mark. A repair has no observable effect.

// Wanted lists the tasks, blob chunks and idempotency keys that a master cannot read from its disk,
// and wants from a peer. Masters exchange it as JSON.
type Wanted struct {
	Format int      // the version of the block encoding that the master can read
	Tasks  []uint64 `json:",omitempty"`
	Chunks []uint64 `json:",omitempty"` // ids of blob chunks
	// Keys holds one range of creation times for each unreadable idempotency key: the earliest and
	// the latest time at which the key can have been created. The master cannot name the key
	// itself, and its local sequence number would mean nothing to a peer.
	Keys [][2]int64 `json:",omitempty"`
}

// Len returns how many tasks, chunks and ranges of keys are wanted.
func (w *Wanted) Len() int { return len(w.Tasks) + len(w.Chunks) + len(w.Keys) }

// Salvage copies the intact tasks, idempotency keys or blob chunks of a corrupt block into memory,
// and returns a list of those that it cannot read. The caller must hold the write lock.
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

// firstCreationTime returns the creation time of the first idempotency key whose sequence number is
// at least number, skipping corrupt keys. It returns now if there is none.
func (x *requestTable) firstCreationTime(number uint64, now int64) int64 {
	x.ScanIntact(number, func(_ uint64, r *requestRecord) bool {
		now = r.createdAt
		return false
	})
	return now
}

// creationTimeRange bounds the creation time of the corrupt idempotency key that has the given
// sequence number. It returns the creation times of the nearest intact keys before and after it.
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

// Supply returns this master's copies of the tasks, blob chunks and idempotency keys that a peer
// wants, encoded for Repair. It omits those that it cannot read. Each is encoded as its ID, the
// size of its fields other than the payload, its total size, and then a block that holds only that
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

// Repair replaces the unreadable contents of a corrupt block with the copies in items, which a
// peer's Supply has returned. It reports whether the block could be dropped. This master must have
// applied every log entry that the peer had applied. The caller must hold the write lock.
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

// repairBlockFromPeer replaces the unreadable idempotency keys of a block with the peer's copies in
// items.
//
// The copies cannot be matched by sequence number, because each master has its own numbers. They
// are matched through byID instead, which still holds some bits of each unreadable key's hash. If
// two different copies match one key, neither is used.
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
