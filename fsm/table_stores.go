package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// storeKind numbers the stores of a table.
type storeKind uint8

const (
	storeOfTasks storeKind = iota
	storeOfRequests
	storeOfChunks
	storeKinds
)

func (m *Machine) stores() [storeKinds]packed.Blocks {
	return [...]packed.Blocks{m.tasks, m.requests.Store, m.blobs.chunks}
}

func (s *Snapshot) stores() [storeKinds]packed.Blocks {
	return [...]packed.Blocks{s.tasks, s.requests, s.blobs.chunks}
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
