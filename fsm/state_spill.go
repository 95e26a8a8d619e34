package fsm

import (
	"io"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// Spill configures how a master moves encoded blocks of tasks, idempotency keys and blob chunks
// from memory to disk. Spilling is local to the master: it affects neither hashes nor full
// snapshots.
type Spill struct {
	// Above is the memory limit, in bytes, for the encoded blocks of unfinished tasks. Blocks
	// beyond that limit are moved to disk. The other memory limits are multiples of it:
	//   - Finished tasks may use three times the limit.
	//   - Idempotency keys may use a quarter of it.
	//   - Unfinished tasks that are not encoded in a block yet may use half of it.
	//   - Tasks with long workflow histories may use twice the limit while they change, and as much
	//     again while they are read.
	Above int64
	// Eager makes the state machine encode all records into blocks after each log entry. It is for
	// tests.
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
	// Beside runs two functions concurrently: other on another goroutine, and own on the calling
	// goroutine. It must not return or panic until both have returned. If Beside is nil, a local
	// snapshot is read on one core.
	Beside func(other, own func())
	// Prefetch starts readahead of the first size bytes of data that was spilled to disk, without
	// blocking. It may be nil.
	Prefetch func(piece io.ReaderAt, size int64)
	// CacheLock lets concurrent readers share a cache of decoded tasks that have many steps, waits
	// or parents. It may be nil.
	CacheLock packed.Locker
	// Lost is the callback for a failed read of data that was spilled to disk. It may be called in
	// the middle of a log entry, and should not return. If it returns or is nil, the state machine
	// panics. Reading or writing a snapshot returns the error instead.
	Lost func(*SpillError)
}

// Spill configures how the state machine moves tasks, idempotency keys and blob chunks to disk.
func (m *Machine) Spill(s *Spill) {
	var config *packed.Config
	if s != nil {
		config = &packed.Config{Above: s.Above, Eager: s.Eager, Keep: s.Keep, Join: s.Join, CacheLock: s.CacheLock, Lost: s.Lost}
	}
	for _, store := range m.stores() {
		store.Configure(config)
	}
}

// setStoresExclusive tells the stores of tasks and idempotency keys whether the caller has
// exclusive access to the state. With exclusive access, their reads may share buffers. It also
// enables the storage features that the feature level allows.
func (m *Machine) setStoresExclusive(exclusive bool) {
	m.tasks.SetExclusive(exclusive)
	m.requests.SetExclusive(exclusive)
	// Versions of a task may share one payload on disk only from this feature level on, because
	// older Taskraft versions cannot open the data that Spill.Join produces.
	m.tasks.SharePayloads(m.atLevel(feature.LargePayloads))
	// A task with many steps, waits or parents may be encoded into a block only from this feature
	// level on, because older Taskraft versions cannot load it from there.
	m.tasks.PackLong(m.atLevel(feature.LongHistories))
}

// packAndCompactStores does the storage maintenance that is due. It encodes tasks, idempotency keys
// and blob chunks into blocks, and compacts existing blocks. It has no observable effect.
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
