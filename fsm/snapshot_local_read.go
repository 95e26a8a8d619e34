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

// openSpilledData opens data on disk that a local snapshot refers to. name is the reference that
// the snapshot stores for the data (see Local.Name). A failure counts as corruption.
func (l *snapshotLoader) openSpilledData(name []byte) (io.ReaderAt, error) {
	piece, err := l.spill.Open(name)
	return piece, packed.WrapCorrupt(err)
}

// blockLoaders holds the loaders for the tasks, idempotency keys and blob chunks that a local
// snapshot keeps in encoded blocks.
type blockLoaders struct {
	tasks           *packed.Loader[Task]
	idempotencyKeys *packed.Loader[requestRecord]
	blobChunks      *packed.Loader[blobChunk]
}

// initBlockLoaders prepares to load the tasks, idempotency keys and blob chunks that are stored in
// encoded blocks. It also reads the index cache, if there is one. The queues must be loaded
// already.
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

// loadPackedBlock loads the record that describes one encoded block of tasks, idempotency keys or
// blob chunks. Later records give the location of each of them within the blocks (see
// loadItemLocations).
func (l *snapshotLoader) loadPackedBlock(r *fsmpb.BlockRecord) error {
	if l.version != localVersion || r.Size > maxFrameBytes {
		return base.ErrInconsistent
	}
	return l.m.stores()[storeKindOf(r)].LoadBlock(r, l.openSpilledData)
}

// loadItemLocations loads a record that lists where a sequence of tasks, idempotency keys or blob
// chunks is stored in the encoded blocks.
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

// addPackedTask validates and indexes a task that was decoded from a block. Unlike addTask it does
// not store the task, because the store already has its location. t is valid only until the next
// task is read.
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
