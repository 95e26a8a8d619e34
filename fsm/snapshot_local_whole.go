package fsm

import (
	"encoding/binary"
	"io"
	"slices"

	"github.com/taskraft/taskraft/fsm/feature"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Whole reads a local snapshot from r and writes to w what Snapshot.WriteTo writes for the same table.
// It keeps no tasks in memory, but for the blocks that are in r itself. Errors are those of Restore and WriteTo.
func (s *Spill) Whole(r io.Reader, w io.Writer) error {
	l := newSnapshotLoader(s)
	l.fullWriter = &fullSnapshotWriter{snapshotWriter: snapshotWriter{w: w}}
	l.fullWriter.requests.writer = &l.fullWriter.snapshotWriter
	l.fullWriter.write(binary.BigEndian.AppendUint16([]byte(snapshotMagic), snapshotVersion))
	return l.read(r)
}

// fullSnapshotWriter writes the records of a local snapshot while a loader reads them. Of the table there are
// only the queues and the blocks.
type fullSnapshotWriter struct {
	snapshotWriter
	requests requestSorter
}

// copyRecord writes a record, of which raw are the bytes, or has the loader write the items that it stands for.
func (w *fullSnapshotWriter) copyRecord(l *snapshotLoader, k recordKind, r *fsmpb.Record, raw []byte) error {
	if !slices.Contains(storeRecordKinds[:], k) && k >= 0 {
		start := w.Begin()
		w.Buf = append(w.Buf, raw...)
		if !w.finishRecord(k, start) || k != metaKind && k != queueKind {
			return w.Err
		}
	}
	if err := l.loadRecord(r); err != nil {
		return err
	}
	w.requests.byTime = l.m.atLevel(feature.PackedStorage)
	return w.Err
}
