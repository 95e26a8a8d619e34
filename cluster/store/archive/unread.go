package archive

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// The goroutine that applies the log must not wait for the disk. A new batch therefore holds only
// references to its tasks, which are still in the state machine's memory or files, and the writer
// reads them later.

// unreadTask refers to a task that retention has removed from the state, and whose record the
// archive has not read yet.
type unreadTask struct {
	fsm.Removed
	id, number     uint64
	limit          int64 // the task's fsm.Options.ArchiveLimit
	withoutPayload bool
}

// recordOverheadBytes estimates the size of a record in addition to fsm.Task.RecordBytes.
const recordOverheadBytes = 128

// unknownTimeRange is the range of submit times of a batch whose task records have not been read
// yet. It overlaps every time filter.
var unknownTimeRange = numberRange{1, math.MaxInt64}

// addTask adds an event's task to a batch without reading the task's record. The caller must hold
// mu.
func (a *Archive) addTask(seriesID fsm.Series, e *fsm.Event, number uint64) {
	s := &a.series[seriesID]
	switch {
	case s.foundAtStartup.Has(number):
		return
	case !a.loaded, !a.canQueueRecord(seriesID):
		a.dropped++
		return
	}
	b := a.batchFor(s, number)
	b.To = number
	if b.unread == nil {
		b.unread = a.spareUnread
		a.spareUnread = nil
	}
	b.unread = append(b.unread, unreadTask{e.Removed(), e.Task.ID, number, e.ArchiveLimit, e.WithoutPayload})
	b.blockInfo.add(e.Task)
	b.submitted = unknownTimeRange
	size := int(e.Task.RecordBytes()) + recordOverheadBytes
	b.backlogBytes += size
	a.backlogBytes += size
	if b.backlogBytes >= maxBatchBytes {
		a.closeBatch(b)
	}
}

// taskReader reads the records that unreadTasks refer to, and encodes them into batches. It reuses
// its buffers.
type taskReader struct {
	recordReader fsm.RemovedReader
	packer       recordPacker
	limitSetter  archiveLimitSetter
}

// read adds the tasks with IDs in [low, high] to a batch. If a task cannot be read, it stops and
// returns the error together with the tasks after that task.
func (x *taskReader) read(into *recordBatch, tasks []unreadTask, low, high uint64) (rest []unreadTask, _ error) {
	defer x.recordReader.Release()
	for i := range tasks {
		u := &tasks[i]
		if u.id < low || u.id > high {
			continue
		}
		t, head, err := x.recordReader.Read(u.Removed)
		if err != nil {
			return tasks[i+1:], fmt.Errorf("read task %d: %w", u.id, err)
		}
		if u.withoutPayload {
			t = t.WithoutPayload()
			head = nil
		}
		if u.limit > 0 {
			t = x.limitSetter.withLimit(t, u.limit)
			head = nil
		}
		into.add(&x.packer, Record{t, u.withoutPayload, u.number, head})
	}
	return nil, nil
}

// readTasks reads the records of a closed batch that holds only references to its tasks. It
// replaces that batch by batches that hold the records, and returns the new batches. There is a
// single batch unless a task cannot be read. Such a task is skipped, and later fetched from another
// master.
func (w *writer) readTasks(seriesID fsm.Series, b *recordBatch) (read []*recordBatch) {
	if b.unread == nil {
		return []*recordBatch{b}
	}
	w.setBusy(time.Now())
	var unreadable int
	var lastErr error
	for tasks := b.unread; len(tasks) > 0; {
		into := w.newClosedBatch(tasks[0].number, b)
		rest, err := w.tasks.read(into, tasks, 0, math.MaxUint64)
		if err != nil {
			unreadable++
			lastErr = err
		}
		if into.count > 0 {
			read = append(read, into)
		}
		tasks = rest
	}
	if unreadable > 0 {
		w.cfg.OnCorruption("tasks", lastErr)
		w.cfg.Logger.Warn("tasks not archived: archive status counts them as missing until another master has supplied them",
			slog.Int("count", unreadable))
	}
	w.replaceBatch(&w.series[seriesID], b, read)
	return read
}

// newClosedBatch returns an empty, closed batch that replaces original from a record number onward.
func (w *writer) newClosedBatch(from uint64, original *recordBatch) *recordBatch {
	b := newBatch(Span{From: from, To: from})
	b.startTime = original.startTime
	b.erasureCount = original.erasureCount
	b.closed = true
	if w.spareBatch != nil {
		b.raw = w.spareBatch.raw[:0]
		b.keys.keys = w.spareBatch.keys.keys[:0]
		w.spareBatch = nil
	}
	return b
}

// replaceBatch replaces a batch in its series by other batches, and adjusts the backlog.
func (w *writer) replaceBatch(s *seriesState, old *recordBatch, with []*recordBatch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(s.batches, old)
	s.batches = slices.Replace(s.batches, i, i+1, with...)
	w.backlogBytes -= old.backlogBytes
	for _, b := range with {
		b.backlogBytes = len(b.raw)
		w.backlogBytes += b.backlogBytes
	}
	if !old.shared {
		clear(old.unread)
		w.spareUnread = old.unread[:0]
	}
}
