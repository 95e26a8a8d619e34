package batchcmd

import (
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// Feed is the batches of a run that may still grow. One goroutine adds parts and fetches the files of their tasks, while
// [CollectFeed] prints them.
type Feed struct {
	total uint64 // tasks, with those that are not submitted yet

	mu      sync.Mutex
	parts   Parts
	fetched map[uint64]fetchedTask // tasks that have not been printed yet
	closed  bool
	err     error
	changed chan struct{} // closed at the next change
}

type fetchedTask struct {
	record     *taskraftv1.Task // only if a retry can make two readers see different outcomes
	missingErr error            // why a file is
}

// NewFeed returns an open Feed with the first parts of so many tasks.
func NewFeed(parts Parts, total int) *Feed {
	return &Feed{parts: slices.Clone(parts), total: uint64(total), fetched: make(map[uint64]fetchedTask), changed: make(chan struct{})}
}

// closedFeed returns the Feed of a run that is fully submitted, and has no files to wait for.
func closedFeed(parts Parts) *Feed {
	return &Feed{parts: slices.Clone(parts), total: parts.Sum().GetTotal(), closed: true}
}

// Add appends a part.
func (f *Feed) Add(b *taskraftv1.Batch) { f.update(func() { f.parts = append(f.parts, b) }) }

// MarkFetched lets a task be printed with this outcome. missing is reported with it.
func (f *Feed) MarkFetched(e client.Ended, missingErr error) {
	t := fetchedTask{missingErr: missingErr}
	if e.Task.GetGeneration() > 1 || e.Task.GetState() != taskraftv1.TaskState_SUCCEEDED {
		t.record = e.Task
	}
	f.update(func() { f.fetched[e.ID] = t })
}

// Close ends the Feed, with the error that has stopped it, if any.
func (f *Feed) Close(err error) { f.update(func() { f.closed, f.err = true, err }) }

func (f *Feed) update(apply func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	apply()
	close(f.changed)
	f.changed = make(chan struct{})
}

// currentParts returns the parts so far, which the caller must not change.
func (f *Feed) currentParts() Parts {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.parts
}

// await waits until ready, which is called with mu held, is true. If the Feed closes first, it returns false and its error.
func (f *Feed) await(ctx context.Context, ready func() bool) (bool, error) {
	for {
		f.mu.Lock()
		ok, closed, err, changed := ready(), f.closed, f.err, f.changed
		if f.mu.Unlock(); ok {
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

// taskIDs yields the ids of all tasks, and waits for those of later parts.
func (f *Feed) taskIDs(ctx context.Context) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := 0; ; i++ {
			if more, _ := f.await(ctx, func() bool { return i < len(f.parts) }); !more { // end has the error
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

// awaitFiles waits until the files of a finished task are in their places, or missing.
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
