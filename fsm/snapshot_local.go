package fsm

import (
	"cmp"
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A local snapshot can be read only by the master that wrote it. It has the format of a full
// snapshot, with a different version.
//
// Most tasks and idempotency keys are stored in encoded blocks. A local snapshot does not copy
// them. It refers to the blocks in this master's files, and lists the location of each task or key
// within them. A block that is in memory is written to a file only once.
//
// Restoring a local snapshot and writing the state with WriteTo gives the bytes of the full
// snapshot.

// localVersion is the format version of local snapshots. No full snapshot has this version.
const localVersion = 3

// LocalHeaders lists the header of each version of local snapshots. A header is written with a
// Write call of its own.
var LocalHeaders = [...]string{snapshotMagic + "\x00\x02", snapshotMagic + "\x00\x03"}

// WriteLocal writes a local snapshot to w. Only one local snapshot may be written at a time. It
// stops at the first error from w or Local.Name.
func (s *Snapshot) WriteLocal(w io.Writer, l Local) (int64, error) {
	b := &snapshotWriter{w: w}
	s.write(b, localVersion, func() {
		writeStore(b, l, s.tasks, taskKind, b.writeTask)
		writeStore(b, l, s.requests, requestKind, b.writeRequest)
	})
	writeStore(b, l, s.blobs.chunks, blobChunkKind, b.writeBlobChunk)
	b.writeTrailer()
	return b.bytesWritten, b.Err
}

// LocalBytes returns the total size of the blocks that a local snapshot would refer to instead of
// containing them.
func (s *Snapshot) LocalBytes() (n int64) {
	for _, store := range s.stores() {
		n += store.Stats().Bytes
	}
	return n
}

// Spilled yields a reader for all data on disk that the snapshot refers to. That includes the
// blocks that were moved out of memory. It also includes the blocks that are still in memory, but
// were copied to disk (by Local.Keep) for a local snapshot. It must not be called while a local
// snapshot is being written.
func (s *Snapshot) Spilled(yield func(io.ReaderAt) bool) {
	for _, store := range s.stores() {
		for extent := range store.Extents {
			if !yield(extent) {
				return
			}
		}
	}
}

// Level returns the feature level of the snapshot's state.
func (s *Snapshot) Level() uint32 { return s.meta.Level }

// ForgetDiskCopies drops the references to the disk copies that Local.Keep has returned, so that
// their files can be deleted. The next local snapshot writes those blocks again. It must not be
// called while a local snapshot is being written.
func (s *Snapshot) ForgetDiskCopies() {
	for _, store := range s.stores() {
		store.ForgetDiskCopies()
	}
}

// writeStore writes all tasks, all idempotency keys or all blob chunks to a local snapshot. For
// those that are stored in encoded blocks, it writes the blocks' records and the locations within
// them. It calls writeItem for each of the others.
func writeStore[T any](w *snapshotWriter, l Local, s packed.Store[T], kind recordKind, writeItem func(*T) bool) {
	if w.Err != nil {
		return
	}
	requests := kind == requestKind
	blobs := kind == blobChunkKind
	err := s.WriteLocal(l, packed.SnapshotSink[T]{
		Block: func(r *fsmpb.BlockRecord) bool {
			r.Requests = requests
			r.Blobs = blobs
			return w.writeRecord(kind, &fsmpb.Record{Kind: &fsmpb.Record_Block{Block: r}})
		},
		Locations: func(run []byte) bool {
			rows := &fsmpb.RowsRecord{Requests: requests, Blobs: blobs, Rows: run}
			return w.writeRecord(kind, &fsmpb.Record{Kind: &fsmpb.Record_Rows{Rows: rows}})
		},
		Record: writeItem,
	})
	w.Err = cmp.Or(w.Err, err)
}
