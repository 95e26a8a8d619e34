package fsm

import "github.com/taskraft/taskraft/fsm/internal/packed"

// storeKind identifies one of the state's three block stores, which hold tasks, idempotency keys
// and blob chunks.
type storeKind uint8

const (
	storeKindTasks storeKind = iota
	storeKindRequests
	storeKindChunks
	numStoreKinds
)

func (m *Machine) stores() [numStoreKinds]packed.Blocks {
	return [...]packed.Blocks{m.tasks, m.requests.Store, m.blobs.chunks}
}

func (s *Snapshot) stores() [numStoreKinds]packed.Blocks {
	return [...]packed.Blocks{s.tasks, s.requests, s.blobs.chunks}
}

// storeKindOf returns the store that a fsmpb.BlockRecord or a fsmpb.RowsRecord belongs to.
func storeKindOf(r interface {
	GetRequests() bool
	GetBlobs() bool
},
) storeKind {
	switch {
	case r.GetRequests():
		return storeKindRequests
	case r.GetBlobs():
		return storeKindChunks
	}
	return storeKindTasks
}

// storeRecordKinds maps each store to the kind of its records in a snapshot.
var storeRecordKinds = [numStoreKinds]recordKind{taskKind, requestKind, blobChunkKind}
