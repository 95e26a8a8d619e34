package leader

import (
	"context"
	"sync"

	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/notify"
)

const (
	// MaxWatched is how many unfinished tasks one Watch can have.
	MaxWatched = 1 << 16
	// maxWatchBytes is how many bytes of results and histories are kept until the caller fetches them.
	// Those of later tasks are looked up when it does.
	maxWatchBytes = 8 << 20
)

// Ended is what a Watch reports of one task.
type Ended struct {
	ID    uint64
	Task  *fsm.Task // frozen; nil: there is no record
	Known bool      // as fsm.Machine.Task has it
}

// Watch reports tasks as they end, each once. It belongs to one leadership.
type Watch struct {
	e    *Engine
	l    *leadership
	wake notify.Wakeup

	mu    sync.Mutex // locked after State.mu and waiters.mu
	tasks map[uint64]*taskWaiter
	ended []Ended
	bytes int // of results in ended
}

// Watch returns a Watch of no task yet, once a majority has confirmed that this
// master leads. Errors: *NotLeaderError, and ctx's.
func (e *Engine) Watch(ctx context.Context) (*Watch, error) {
	l, err := e.confirm(ctx)
	if err != nil {
		return nil, err
	}
	return &Watch{e: e, l: l, wake: notify.NewWakeup(), tasks: make(map[uint64]*taskWaiter)}, nil
}

// Add watches more tasks. It reports a task as finished or unknown only after a majority has
// confirmed that this node leads. Errors: ErrWatchFull, *NotLeaderError, and ctx's.
func (w *Watch) Add(ctx context.Context, ids []uint64) error {
	waits, err := w.addWaiters(ids)
	if err != nil {
		return err
	}
	w.e.waiters.addTasks(waits...)
	if over, _ := w.over(waits); len(over) == 0 {
		return nil // nothing is read from the table: Next reports these tasks, or the loss of leadership
	}
	if l, err := w.e.confirm(ctx); err != nil {
		return err
	} else if l != w.l {
		return w.e.notLeader()
	}
	over, found := w.over(waits)
	w.e.waiters.dropTasks(over...)
	for _, e := range found {
		w.end(e)
	}
	return nil
}

// over returns the waiters whose tasks have ended already, and what is to be said of these.
func (w *Watch) over(waits []*taskWaiter) (over []*taskWaiter, found []Ended) {
	w.e.table.mu.RLock()
	defer w.e.table.mu.RUnlock()
	for _, x := range waits {
		if w.e.table.machine.IsReady(x.id) {
			continue
		}
		t, known := w.e.record(x.id)
		if t == nil || t.State.Terminal() {
			over, found = append(over, x), append(found, Ended{ID: x.id, Task: t, Known: known})
		}
	}
	return over, found
}

// addWaiters makes waiters for the ids that are not watched yet.
func (w *Watch) addWaiters(ids []uint64) ([]*taskWaiter, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	waits := make([]*taskWaiter, 0, len(ids))
	for _, id := range ids {
		if w.tasks[id] != nil {
			continue
		}
		if len(w.tasks) == MaxWatched {
			for _, x := range waits {
				delete(w.tasks, x.id)
			}
			return nil, ErrWatchFull
		}
		x := &taskWaiter{id: id, watch: w}
		w.tasks[id] = x
		waits = append(waits, x)
	}
	return waits, nil
}

// end notes that a task has ended, if it is still watched.
func (w *Watch) end(e Ended) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.tasks[e.ID] == nil {
		return
	}
	delete(w.tasks, e.ID)
	if e.Task != nil {
		if n := len(e.Task.Result) + e.Task.Steps().MemorySize(); w.bytes+n > maxWatchBytes {
			e.Task = nil
		} else {
			w.bytes += n
		}
	}
	w.ended = append(w.ended, e)
	w.wake.Notify()
}

// Forget stops watching tasks.
func (w *Watch) Forget(ids []uint64) {
	w.mu.Lock()
	var waits []*taskWaiter
	for _, id := range ids {
		if x := w.tasks[id]; x != nil {
			delete(w.tasks, id)
			waits = append(waits, x)
		}
	}
	w.mu.Unlock()
	w.e.waiters.dropTasks(waits...)
}

// Next waits until tasks have ended and returns all there are. Errors:
// *NotLeaderError when leadership ended, and ctx's.
func (w *Watch) Next(ctx context.Context) ([]Ended, Position, error) {
	for {
		if ended, pos := w.take(); len(ended) > 0 {
			return ended, pos, nil
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return nil, Position{}, ctx.Err()
		case <-w.l.closed:
			return nil, Position{}, w.e.notLeader()
		}
	}
}

// take returns the tasks that have ended, and looks up the records that were not kept.
func (w *Watch) take() ([]Ended, Position) {
	w.mu.Lock()
	ended := w.ended
	w.ended, w.bytes = nil, 0
	w.mu.Unlock()
	var p Position
	w.e.table.mu.RLock()
	defer w.e.table.mu.RUnlock()
	for i := range ended {
		if e := &ended[i]; e.Task == nil && e.Known {
			e.Task, _ = w.e.record(e.ID)
		}
	}
	p.Index, p.Term, _ = w.e.table.machine.Position()
	return ended, p
}

// Close ends the watch.
func (w *Watch) Close() {
	w.mu.Lock()
	waits := make([]*taskWaiter, 0, len(w.tasks))
	for _, x := range w.tasks {
		waits = append(waits, x)
	}
	clear(w.tasks)
	w.mu.Unlock()
	w.e.waiters.dropTasks(waits...)
}
