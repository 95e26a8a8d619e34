package fsm

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Whole converts a local snapshot to a full one. It reads the local snapshot from r, and writes to
// w the full snapshot that Snapshot.WriteTo would write for the same state. It keeps no tasks in
// memory, except for the blocks that r itself contains. It returns the same errors as Restore and
// WriteTo.
func (s *Spill) Whole(r io.Reader, w io.Writer) error {
	l := newSnapshotLoader(s)
	l.fullWriter = &fullSnapshotWriter{w: w}
	l.fullWriter.requestSorter.writer = &l.fullWriter.snapshotWriter
	l.fullWriter.write(binary.BigEndian.AppendUint16([]byte(snapshotMagic), snapshotVersion))
	return l.read(r)
}

// fullSnapshotWriter writes a full snapshot while a snapshotLoader reads a local one. The loader
// does not build the entire state. It loads only the queues and the blocks of encoded items, which
// it needs to decode the tasks.
type fullSnapshotWriter struct {
	snapshotWriter
	requestSorter requestSorter
}

// copyRecord converts one record of the local snapshot. raw is the record's encoding, which in most
// cases is copied to the output unchanged. Records of tasks, request ids and blob chunks are passed
// to the loader instead, which writes the items that they contain or refer to.
func (w *fullSnapshotWriter) copyRecord(l *snapshotLoader, k recordKind, r *fsmpb.Record, raw []byte) error {
	if !slices.Contains(storeRecordKinds[:], k) && k >= 0 {
		start := w.Begin()
		w.Buf = append(w.Buf, raw...)
		if !w.finishRecord(k, start) || (k != metaKind && k != queueKind) {
			return w.Err
		}
	}
	if err := l.loadRecord(r); err != nil {
		return err
	}
	w.requestSorter.sortByCreationTime = l.m.atLevel(feature.PackedStorage)
	return w.Err
}
