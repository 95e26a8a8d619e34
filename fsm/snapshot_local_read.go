package fsm

import (
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/base"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// This file loads the records that only local snapshots have, which describe items stored in
// encoded (packed) blocks. To build the indexes, the loader reads each item's fields, unless an
// index cache covers the item. It does not read the payloads.

// openPiece opens data on disk that a local snapshot refers to. name is the name that Local.Name
// gave that data when the snapshot was written. A failure counts as corruption.
func (l *snapshotLoader) openPiece(name []byte) (io.ReaderAt, error) {
	piece, err := l.spill.Open(name)
	return piece, packed.WrapCorrupt(err)
}

// packedLoaders load the packed items of the three stores.
type packedLoaders struct {
	tasks    *packed.Loader[Task]
	requests *packed.Loader[requestRecord]
	chunks   *packed.Loader[blobChunk]
}

// initPackedLoaders prepares the loading of packed items. The queues must be loaded already.
func (l *snapshotLoader) initPackedLoaders() error {
	options := packed.LoadOptions{Stream: l.fullWriter != nil, Beside: l.spill.Beside, Prefetch: l.spill.Prefetch}
	forTasks, forRequests := options, options
	if l.spill.Indexes != nil && l.fullWriter == nil {
		if err := l.loadIndexes(); err != nil {
			return err
		}
		forTasks.Cached = l.cache.tasks.consumeIfCached
		forRequests.Cached = func(number uint64) (any, bool) { return nil, l.cache.requests.Has(number) }
	}
	l.packed = packedLoaders{
		tasks:    packed.NewLoader(l.m.tasks, forTasks),
		requests: packed.NewLoader(l.m.requests.Store, forRequests),
		chunks:   packed.NewLoader(l.m.blobs.chunks, options),
	}
	return nil
}

// loadPackedBlock loads the record that describes a block of encoded items. Later records (see
// loadRows) give the locations of the items within the blocks.
func (l *snapshotLoader) loadPackedBlock(r *fsmpb.BlockRecord) error {
	if l.version != localVersion || r.Size > maxFrameBytes {
		return base.ErrInconsistent
	}
	return l.m.stores()[storeKindOf(r)].LoadBlock(r, l.openPiece)
}

// loadRows loads the locations of a run of packed items of one store.
func (l *snapshotLoader) loadRows(r *fsmpb.RowsRecord) error {
	switch {
	case l.version != localVersion:
		return base.ErrInconsistent
	case r.Requests:
		return l.packed.requests.LoadRun(r.Rows, &l.m.requests.lastNumber, l.addRequest)
	case r.Blobs:
		return l.packed.chunks.LoadRun(r.Rows, &l.lastChunk, l.addBlobChunk)
	}
	return l.packed.tasks.LoadRun(r.Rows, &l.lastID, l.addPackedTask)
}

// addPackedTask is like addTask for a packed task, whose location the store already has. t is valid
// only until the next task is read.
func (l *snapshotLoader) addPackedTask(t *Task) error {
	if l.fullWriter != nil {
		return l.addTask(t)
	}
	if (taskFormat{}).MemorySize(t) == 0 || !l.acceptTask(t) {
		return base.ErrInconsistent
	}
	l.m.hashSum += t.Hash()
	return l.indexTask(t)
}
