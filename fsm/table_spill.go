package fsm

import (
	"io"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// Spill keeps blocks of packed tasks, idempotency keys and blobs outside of memory. Only this master sees it:
// neither hashes nor whole snapshots differ.
type Spill struct {
	// Above is how many bytes of packed waiting tasks stay in memory before more are spilled. Finished
	// tasks get three times as much, idempotency keys a quarter, and waiting tasks that are not packed yet half.
	// Long histories may take twice as much while they change, and as much while they are read.
	Above int64
	// Eager has all records packed after each entry. It is for tests.
	Eager bool
	// Keep returns where b can be read for as long as the reader is referenced, or nil if b has to
	// stay in memory. Without it all stays there.
	Keep func(b []byte) io.ReaderAt
	// Join returns a piece that consists of sections of other pieces, without copying them. Pieces must be
	// comparable. nil: a task that changes gets a new copy of its payload.
	Join func(sections []*io.SectionReader) io.ReaderAt
	// Open returns the piece that Local.Name has named; nil: local snapshots cannot be read.
	Open func(name []byte) (io.ReaderAt, error)
	// Indexes has what Snapshot.WriteIndexes has written for the local snapshot that is read. It may be nil. An error of
	// Restore can be due to it, so try again without.
	Indexes io.Reader
	// Beside calls other in another goroutine and own in this one, and returns or panics only when both have ended.
	// nil: a local snapshot is read on one core.
	Beside func(other, own func())
	// Prefetch starts to read the first bytes of a piece from the disk, and does not wait. It may be nil.
	Prefetch func(piece io.ReaderAt, size int64)
	// CacheLock lets concurrent readers share the long tasks that they have decoded. It may be nil.
	CacheLock packed.Locker
	// Lost is called when the table cannot read back what it needs, maybe in the middle of an entry. It
	// should not return: the table panics then. Snapshots return the error instead. nil: the table panics.
	Lost func(*SpillError)
}

// Spill has the table spill from now on.
func (m *Machine) Spill(s *Spill) {
	var config *packed.Config
	if s != nil {
		config = &packed.Config{Above: s.Above, Eager: s.Eager, Keep: s.Keep, Join: s.Join, CacheLock: s.CacheLock, Lost: s.Lost}
	}
	for _, store := range m.stores() {
		store.Configure(config)
	}
}

// setStoresExclusive says whether the caller has the table to itself, so that reads may share buffers.
func (m *Machine) setStoresExclusive(exclusive bool) {
	m.tasks.SetExclusive(exclusive)
	m.requests.SetExclusive(exclusive)
	m.tasks.SharePayloads(m.atLevel(feature.LargePayloads)) // older versions cannot open joined pieces
	m.tasks.PackLong(m.atLevel(feature.LongHistories))      // nor load long tasks from a block
}

// packAndCompactStores packs and compacts what is due. It changes nothing that can be observed.
func (m *Machine) packAndCompactStores() {
	m.tasks.SetFinished(m.now, m.retention.finishedTasks())
	m.tasks.PackAndCompact()
	m.requests.PackAndCompact()
	m.blobs.chunks.PackAndCompact()
}

// asSpillError returns the result of recover if that is a *SpillError or nil. Any other panic goes on.
func asSpillError(p any) *SpillError {
	lost, ok := p.(*SpillError)
	if !ok && p != nil {
		panic(p)
	}
	return lost
}
