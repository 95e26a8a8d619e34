package fsm

import (
	"io"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// Spill configures how a master moves blocks of packed tasks, idempotency keys and blobs to disk.
// Spilling is local to the master: it affects neither hashes nor full snapshots.
type Spill struct {
	// Above is the number of bytes of packed waiting tasks that stay in memory before further
	// blocks are spilled. The other memory limits are multiples of it:
	//   - Finished tasks may use three times Above.
	//   - Idempotency keys may use a quarter of Above.
	//   - Waiting tasks that are not packed yet may use half of Above.
	//   - Tasks with long workflow histories may use twice Above while they change, and as much
	//     again while they are read.
	Above int64
	// Eager packs all records after each entry. It is for tests.
	Eager bool
	// Keep writes b to disk, and returns a reader that stays valid while it is reachable. It
	// returns nil if b must stay in memory. If Keep is nil, all blocks stay in memory.
	Keep func(b []byte) io.ReaderAt
	// Join concatenates sections of pieces (immutable byte strings on disk, as Keep returns them)
	// into a new piece, without copying the bytes. Pieces must be comparable. If Join is nil, a
	// task that changes gets a new copy of its payload.
	Join func(sections []*io.SectionReader) io.ReaderAt
	// Open opens data that was spilled to disk, given the name that Local.Name returned for it. If
	// Open is nil, local snapshots cannot be read.
	Open func(name []byte) (io.ReaderAt, error)
	// Indexes reads the index cache that Snapshot.WriteIndexes wrote for the local snapshot being
	// restored. It may be nil. A bad cache can make Restore fail, so after an error the caller
	// should retry without it.
	Indexes io.Reader
	// Beside runs other on another goroutine and own on the calling goroutine. It must not return
	// or panic until both have returned. If Beside is nil, a local snapshot is read on one core.
	Beside func(other, own func())
	// Prefetch starts readahead of the first size bytes of a piece, without blocking. It may be
	// nil.
	Prefetch func(piece io.ReaderAt, size int64)
	// CacheLock lets concurrent readers share a cache of decoded tasks that have many steps, waits
	// or parents. It may be nil.
	CacheLock packed.Locker
	// Lost is called when the state machine cannot read a spilled item back, possibly in the middle
	// of an entry. It should not return. If it returns or is nil, the state machine panics.
	// Snapshots return the error instead.
	Lost func(*SpillError)
}

// Spill sets the spill configuration of all stores.
func (m *Machine) Spill(s *Spill) {
	var config *packed.Config
	if s != nil {
		config = &packed.Config{Above: s.Above, Eager: s.Eager, Keep: s.Keep, Join: s.Join, CacheLock: s.CacheLock, Lost: s.Lost}
	}
	for _, store := range m.stores() {
		store.Configure(config)
	}
}

// setStoresExclusive tells the stores whether the caller has exclusive access to the state, in
// which case reads may share buffers. It also enables the storage features that the feature level
// allows.
func (m *Machine) setStoresExclusive(exclusive bool) {
	m.tasks.SetExclusive(exclusive)
	m.requests.SetExclusive(exclusive)
	// Sharing needs a feature level, because older Taskraft versions cannot open the data that
	// Spill.Join produces.
	m.tasks.SharePayloads(m.atLevel(feature.LargePayloads))
	// Older Taskraft versions cannot load a task with many steps, waits or parents from a packed
	// block.
	m.tasks.PackLong(m.atLevel(feature.LongHistories))
}

// packAndCompactStores packs the records and compacts the blocks that are due. It has no observable
// effect.
func (m *Machine) packAndCompactStores() {
	m.tasks.SetFinished(m.now, m.retention.finishedTasks())
	m.tasks.PackAndCompact()
	m.requests.PackAndCompact()
	m.blobs.chunks.PackAndCompact()
}

// asSpillError converts the result of recover to a *SpillError, or to nil if there was no panic.
// For any other value it panics again.
func asSpillError(p any) *SpillError {
	lost, ok := p.(*SpillError)
	if !ok && p != nil {
		panic(p)
	}
	return lost
}
