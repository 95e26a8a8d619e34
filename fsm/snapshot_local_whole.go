package fsm

import (
	"encoding/binary"
	"io"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Whole reads a local snapshot from r and writes to w what Snapshot.WriteTo writes for the same table.
// It has few tasks in memory, but for the succeeded ones that are in r itself. Errors are those of Restore and WriteTo.
func (s *Spill) Whole(r io.Reader, w io.Writer) (err error) {
	l := newLoader()
	l.m.spill, l.whole = s, &wholeWriter{blockWriter: blockWriter{w: w}}
	defer l.whole.unreadable(&err)
	l.whole.write(binary.BigEndian.AppendUint16([]byte(snapshotMagic), snapshotVersion))
	return l.read(r)
}

// wholeWriter writes the records of a local snapshot while a loader reads them. Of the table there are
// only the queues, and the tasks of one page table.
type wholeWriter struct {
	blockWriter
	number uint64 // of the page table
}

// copy writes a record, of which raw are the bytes, or keeps what it says of tasks.
func (w *wholeWriter) copy(l *loader, k recordKind, r *fsmpb.Record, raw []byte) error {
	if k == taskKind || k < 0 {
		if err := l.record(r); err != nil {
			return err
		}
		return w.Err
	}
	w.flushTasks(l.m.tasks)
	start := w.Begin()
	w.Buf = append(w.Buf, raw...)
	w.end(k, start)
	if w.Err == nil && (k == metaKind || k == queueKind) {
		return l.record(r)
	}
	return w.Err
}

// turn is called before tasks of a page table are added: it writes those of the one before.
func (w *wholeWriter) turn(tasks *taskTable, number uint64) {
	if w != nil && w.number != number {
		w.flushTasks(tasks)
		w.number = number
	}
}

// flushTasks writes all tasks that there are.
func (w *wholeWriter) flushTasks(tasks *taskTable) {
	tasks.Scan(func(_ uint64, t *Task) bool { return w.task(t) })
	*tasks = taskTable{}
}

// finish writes the last tasks, and the trailer.
func (w *wholeWriter) finish(tasks *taskTable) error {
	w.flushTasks(tasks)
	w.trailer()
	return w.Err
}
