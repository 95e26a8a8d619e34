package fsm

import (
	"cmp"
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/fsm/internal/packed"
)

// A local snapshot is for the master that has written it. It has the format of snapshots with another
// version, but of packed tasks and request ids it has only the rows, and names their blocks, which are in
// files of this master. A block in memory is written to a file once. Who restores a local snapshot and
// writes it again gets the bytes of a whole one.

// localVersion is the version of local snapshots; no whole one has it.
const localVersion = 3

// LocalHeaders are what local snapshots begin with, by version. A header is written by itself.
var LocalHeaders = [...]string{snapshotMagic + "\x00\x02", snapshotMagic + "\x00\x03"}

// WriteLocal writes the local snapshot. Only one may be written at a time. The first error of w or
// Local.Name ends it.
func (s *Snapshot) WriteLocal(w io.Writer, l Local) (int64, error) {
	b := &snapshotWriter{w: w}
	s.write(b, localVersion, func() {
		writeStore(b, l, s.tasks, taskKind, b.writeTask)
		writeStore(b, l, s.requests, requestKind, b.writeRequest)
	})
	writeStore(b, l, s.blobs.chunks, blobChunkKind, b.writeBlobChunk)
	b.writeTrailer()
	return b.written, b.Err
}

// LocalBytes returns the size of the blocks that a local snapshot would only name.
func (s *Snapshot) LocalBytes() (n int64) {
	for _, store := range s.stores() {
		n += store.Stats().Bytes
	}
	return n
}

// Spilled yields the pieces of the table's blocks, and what Local.Keep has returned for those in memory. It must
// not be called while a local snapshot is written.
func (s *Snapshot) Spilled(yield func(io.ReaderAt) bool) {
	for _, store := range s.stores() {
		for extent := range store.Extents {
			if !yield(extent) {
				return
			}
		}
	}
}

// Level returns the feature level of the table.
func (s *Snapshot) Level() uint32 { return s.meta.Level }

// ForgetDiskCopies lets go of what Local.Keep has returned, so that those files can go: the next local snapshot
// keeps the blocks anew. It must not be called while one is written.
func (s *Snapshot) ForgetDiskCopies() {
	for _, store := range s.stores() {
		store.ForgetDiskCopies()
	}
}

// writeStore writes the records of a store in a local snapshot. writeItem writes an item that is not packed.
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
