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

// openSpilledData opens data on disk that a local snapshot refers to. name is the name that Local.Name
// gave that data when the snapshot was written. A failure counts as corruption.
func (l *snapshotLoader) openSpilledData(name []byte) (io.ReaderAt, error) {
	piece, err := l.spill.Open(name)
	return piece, packed.WrapCorrupt(err)
}

// blockLoaders load the packed items of the three stores.
type blockLoaders struct {
	tasks           *packed.Loader[Task]
	idempotencyKeys *packed.Loader[requestRecord]
	blobChunks      *packed.Loader[blobChunk]
}

// initBlockLoaders prepares the loading of packed items. The queues must be loaded already.
func (l *snapshotLoader) initBlockLoaders() error {
	options := packed.LoadOptions{Stream: l.fullWriter != nil, Beside: l.spill.Beside, Prefetch: l.spill.Prefetch}
	forTasks, forRequests := options, options
	if l.spill.Indexes != nil && l.fullWriter == nil {
		if err := l.loadIndexes(); err != nil {
			return err
		}
		forTasks.Cached = l.cache.taskIDReader.consumeIfCached
		forRequests.Cached = func(number uint64) (any, bool) { return nil, l.cache.cachedRequestNumbers.Has(number) }
	}
	l.blockLoaders = blockLoaders{
		tasks:           packed.NewLoader(l.m.tasks, forTasks),
		idempotencyKeys: packed.NewLoader(l.m.requests.Store, forRequests),
		blobChunks:      packed.NewLoader(l.m.blobs.chunks, options),
	}
	return nil
}

// loadPackedBlock loads the record that describes a block of encoded items. Later records (see
// loadItemLocations) give the locations of the items within the blocks.
func (l *snapshotLoader) loadPackedBlock(r *fsmpb.BlockRecord) error {
	if l.version != localVersion || r.Size > maxFrameBytes {
		return base.ErrInconsistent
	}
	return l.m.stores()[storeKindOf(r)].LoadBlock(r, l.openSpilledData)
}

// loadItemLocations loads the locations of a run of packed items of one store.
func (l *snapshotLoader) loadItemLocations(r *fsmpb.RowsRecord) error {
	switch {
	case l.version != localVersion:
		return base.ErrInconsistent
	case r.Requests:
		return l.blockLoaders.idempotencyKeys.LoadRun(r.Rows, &l.m.requests.lastNumber, l.addRequest)
	case r.Blobs:
		return l.blockLoaders.blobChunks.LoadRun(r.Rows, &l.lastChunk, l.addBlobChunk)
	}
	return l.blockLoaders.tasks.LoadRun(r.Rows, &l.lastID, l.addPackedTask)
}

// addPackedTask is like addTask for a packed task, whose location the store already has. t is valid
// only until the next task is read.
func (l *snapshotLoader) addPackedTask(t *Task) error {
	if l.fullWriter != nil {
		return l.addTask(t)
	}
	if (taskFormat{}).MemorySize(t) == 0 || !l.validateNextTask(t) {
		return base.ErrInconsistent
	}
	l.m.recordHashSum += t.Hash()
	return l.indexTaskNowOrLater(t)
}
