package fsm

import (
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// storeKind numbers the stores of a table.
type storeKind uint8

const (
	storeOfTasks storeKind = iota
	storeOfRequests
	storeOfChunks
	storeKinds
)

// anyStore is what can be done to a store without knowing its items.
type anyStore interface {
	Configure(*packed.Config)
	Stats() packed.Stats
	PackAll(packed.Class)
	StaleBlocks(yield func(number uint32, livePercent int) bool)
	CompactIfStale(number uint32) error
	BlockNumbers() int
	DiskBlock(number int) (packed.DiskBlock, bool)
	Extents(yield func(io.ReaderAt) bool)
	ForgetDiskCopies()
	LoadBlock(r *fsmpb.BlockRecord, open func(name []byte) (io.ReaderAt, error)) error
	FinishLoad()
}

func (m *Machine) stores() [storeKinds]anyStore {
	return [...]anyStore{&m.tasks, &m.requests, &m.blobs.chunks}
}

func (s *Snapshot) stores() [storeKinds]anyStore {
	return [...]anyStore{&s.tasks, &s.requests, &s.blobs.chunks}
}

// storeOf returns the store that a fsmpb.BlockRecord or a fsmpb.RowsRecord belongs to.
func storeOf(r interface {
	GetRequests() bool
	GetBlobs() bool
},
) storeKind {
	switch {
	case r.GetRequests():
		return storeOfRequests
	case r.GetBlobs():
		return storeOfChunks
	}
	return storeOfTasks
}

// itemKinds has the kind of each store's records in a snapshot.
var itemKinds = [storeKinds]recordKind{taskKind, requestKind, blobChunkKind}
