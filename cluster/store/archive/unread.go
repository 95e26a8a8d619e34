package archive

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// The goroutine that applies the log must not wait for the disk. So a new batch only refers to its tasks, which are still
// in the table's memory or files, and the writer reads them.

// unreadTask is a record that is not read yet.
type unreadTask struct {
	fsm.Removed
	id, number     uint64
	limit          int64 // its fsm.Options.ArchiveLimit
	withoutPayload bool
}

// headBytes is about what a record takes beyond fsm.Task.RecordBytes.
const headBytes = 128

// anyTime stands for the submit times of tasks that are not read yet.
var anyTime = extent{1, math.MaxInt64}

// addTask adds the task of an event to a batch without reading it. With mu held.
func (a *Archive) addTask(which fsm.Series, e *fsm.Event, number uint64) {
	s := &a.series[which]
	switch {
	case s.found.Has(number):
		return
	case !a.loaded, !a.hasRoom(which):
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
	b.entry.add(e.Task)
	b.submitted = anyTime
	size := int(e.Task.RecordBytes()) + headBytes
	b.backlog += size
	a.backlog += size
	if b.backlog >= batchBytes {
		a.closeBatch(b)
	}
}

// taskReader has the memory for reading unread tasks into batches.
type taskReader struct {
	removed fsm.RemovedReader
	packer  packer
	limiter limiter
}

// read adds the tasks with ids from low to high to a batch. It stops at one that it cannot read, and then also returns
// the tasks after that.
func (x *taskReader) read(into *batch, tasks []unreadTask, low, high uint64) (rest []unreadTask, _ error) {
	defer x.removed.Release()
	for i := range tasks {
		u := &tasks[i]
		if u.id < low || u.id > high {
			continue
		}
		t, head, err := x.removed.Read(u.Removed)
		if err != nil {
			return tasks[i+1:], fmt.Errorf("read task %d: %w", u.id, err)
		}
		if u.withoutPayload {
			t = t.WithoutPayload()
			head = nil
		}
		if u.limit > 0 {
			t = x.limiter.withLimit(t, u.limit)
			head = nil
		}
		into.add(&x.packer, Record{t, u.withoutPayload, u.number, head})
	}
	return nil, nil
}

// readTasks replaces a closed batch of unread tasks by batches with their records, and returns those. That is one batch,
// unless a task cannot be read. Such a task is then fetched from another master.
func (w *writer) readTasks(which fsm.Series, b *batch) (read []*batch) {
	if b.unread == nil {
		return []*batch{b}
	}
	w.setBusy(time.Now())
	var unreadable int
	var lastErr error
	for tasks := b.unread; len(tasks) > 0; {
		into := w.emptyBatch(tasks[0].number, b)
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
	w.replace(&w.series[which], b, read)
	return read
}

// emptyBatch returns a closed batch that takes the place of another from a number on.
func (w *writer) emptyBatch(from uint64, like *batch) *batch {
	b := newBatch(Span{From: from, To: from})
	b.began = like.began
	b.erased = like.erased
	b.closed = true
	if w.spare != nil {
		b.raw = w.spare.raw[:0]
		b.keys.keys = w.spare.keys.keys[:0]
		w.spare = nil
	}
	return b
}

// replace puts batches in the place of one.
func (w *writer) replace(s *series, old *batch, with []*batch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(s.batches, old)
	s.batches = slices.Replace(s.batches, i, i+1, with...)
	w.backlog -= old.backlog
	for _, b := range with {
		b.backlog = len(b.raw)
		w.backlog += b.backlog
	}
	if !old.shared {
		clear(old.unread)
		w.spareUnread = old.unread[:0]
	}
}
