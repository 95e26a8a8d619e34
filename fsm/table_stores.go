package fsm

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
	parts() (*packer, []*block)
	addBlock(*block) uint32
	findSparse()
	compact(number uint32) error
	packDownTo(class blockClass, bytes int64)
}

func (m *Machine) stores() [storeKinds]anyStore {
	return [...]anyStore{&m.tasks, &m.requests, &m.blobs.chunks}
}

func (s *store[T, F]) parts() (*packer, []*block) { return s.packer, s.blocks }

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
