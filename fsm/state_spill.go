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
	// blocks are spilled. The limit is three times as high for finished tasks, a quarter for
	// idempotency keys, and half for waiting tasks that are not packed yet. Long histories may use
	// twice Above while they change, and as much while they are read.
	Above int64
	// Eager packs all records after each entry. It is for tests.
	Eager bool
	// Keep writes b to disk, and returns a reader that stays valid while it is reachable. It
	// returns nil if b must stay in memory. If Keep is nil, all blocks stay in memory.
	Keep func(b []byte) io.ReaderAt
	// Join returns a piece that consists of sections of other pieces, without copying them. Pieces
	// must be comparable. If Join is nil, a task that changes gets a new copy of its payload.
	Join func(sections []*io.SectionReader) io.ReaderAt
	// Open returns the piece that has a name from Local.Name. If Open is nil, local snapshots
	// cannot be read.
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
	// CacheLock lets concurrent readers share the long tasks that they have decoded. It may be nil.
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
	m.tasks.SharePayloads(m.atLevel(feature.LargePayloads)) // older versions cannot open joined pieces
	m.tasks.PackLong(m.atLevel(feature.LongHistories))      // older versions cannot load long tasks from a block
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
