package runs

import (
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Feed holds the batches of a run that may still be growing. One goroutine adds batches and
// downloads the files that their tasks return, while [CollectFeed] prints the tasks.
type Feed struct {
	total uint64 // the number of tasks, including those not submitted yet

	mu      sync.Mutex
	parts   Parts
	fetched map[uint64]fetchedTask // tasks whose files have been fetched, until they are printed
	closed  bool
	err     error
	changed chan struct{} // closed and replaced at each update
}

// fetchedTask is the outcome of fetching a finished task's files.
type fetchedTask struct {
	// record is the task's record at the time when its files were downloaded. It is set only if a
	// retry could change the task's outcome before the task is printed.
	record     *taskraftv1.Task
	missingErr error // the reason why a file is missing, or nil
}

// NewFeed returns an open Feed with the batches that exist so far, for a run that will have total
// tasks.
func NewFeed(parts Parts, total int) *Feed {
	return &Feed{parts: slices.Clone(parts), total: uint64(total), fetched: make(map[uint64]fetchedTask), changed: make(chan struct{})}
}

// closedFeed wraps the batches of a fully submitted run in a Feed that is already closed. Its
// reader waits neither for more batches nor for files.
func closedFeed(parts Parts) *Feed {
	return &Feed{parts: slices.Clone(parts), total: parts.Sum().GetTotal(), closed: true}
}

// Add appends a newly submitted batch of the run.
func (f *Feed) Add(b *taskraftv1.Batch) { f.update(func() { f.parts = append(f.parts, b) }) }

// MarkFetched records that the files of the finished task e have been downloaded. [CollectFeed] may
// then print the task, with the outcome that e has. missingErr explains why a file is missing, or
// is nil. It is reported when the task is printed.
func (f *Feed) MarkFetched(e client.Ended, missingErr error) {
	t := fetchedTask{missingErr: missingErr}
	if e.Task.GetGeneration() > 1 || e.Task.GetState() != taskraftv1.TaskState_SUCCEEDED {
		t.record = e.Task
	}
	f.update(func() { f.fetched[e.ID] = t })
}

// Close marks the Feed as complete. err is the error that stopped the submission, or nil.
func (f *Feed) Close(err error) { f.update(func() { f.closed, f.err = true, err }) }

// update calls apply with mu held, and wakes all waiters.
func (f *Feed) update(apply func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	apply()
	close(f.changed)
	f.changed = make(chan struct{})
}

// currentParts returns the batches that have been added so far. The caller must not modify them.
func (f *Feed) currentParts() Parts {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.parts
}

// await blocks until ready returns true. It calls ready with mu held. If the Feed is closed first,
// await returns false and the Feed's error.
func (f *Feed) await(ctx context.Context, ready func() bool) (bool, error) {
	for {
		f.mu.Lock()
		ok := ready()
		closed := f.closed
		err := f.err
		changed := f.changed
		f.mu.Unlock()
		if ok {
			return true, nil
		} else if closed {
			return false, err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

// taskIDs yields the ids of all tasks in order. After the last batch it waits for another one,
// until the Feed is closed.
func (f *Feed) taskIDs(ctx context.Context) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := 0; ; i++ {
			if more, _ := f.await(ctx, func() bool { return i < len(f.parts) }); !more { // awaitClose reports the error
				return
			}
			b := f.currentParts()[i]
			for n := range b.GetTotal() {
				if !yield(b.GetFirstTask() + n) {
					return
				}
			}
		}
	}
}

// awaitFiles waits until the files of a finished task have been saved, or have been found missing.
func (f *Feed) awaitFiles(ctx context.Context, id uint64) (t fetchedTask, err error) {
	_, err = f.await(ctx, func() (ok bool) {
		t, ok = f.fetched[id]
		delete(f.fetched, id)
		return ok
	})
	return t, err
}

// awaitClose waits until the Feed is closed, and returns its error.
func (f *Feed) awaitClose(ctx context.Context) error {
	_, err := f.await(ctx, func() bool { return false })
	return err
}
