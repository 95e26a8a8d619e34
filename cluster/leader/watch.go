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

	mu       sync.Mutex // locked after State.mu and waiterRegistry.mu
	tasks    map[uint64]*taskWaiter
	finished []Ended
	bytes    int // of results in ended
}

// Watch returns a Watch of no task yet, once a majority has confirmed that this
// master leads. Errors: *NotLeaderError, and ctx's.
func (e *Engine) Watch(ctx context.Context) (*Watch, error) {
	l, err := e.confirmLeadership(ctx)
	if err != nil {
		return nil, err
	}
	return &Watch{e: e, l: l, wake: notify.NewWakeup(), tasks: make(map[uint64]*taskWaiter)}, nil
}

// Add watches more tasks. It reports a task as finished or unknown only after a majority has
// confirmed that this node leads. Errors: ErrWatchFull, *NotLeaderError, and ctx's.
func (w *Watch) Add(ctx context.Context, ids []uint64) error {
	waiters, err := w.addWaiters(ids)
	if err != nil {
		return err
	}
	w.e.waiters.addTasks(waiters...)
	if done, _ := w.findFinished(waiters); len(done) == 0 {
		return nil // nothing is read from the table: Next reports these tasks, or the loss of leadership
	}
	if l, err := w.e.confirmLeadership(ctx); err != nil {
		return err
	} else if l != w.l {
		return w.e.notLeaderError()
	}
	done, found := w.findFinished(waiters)
	w.e.waiters.removeTasks(done...)
	for _, e := range found {
		w.markFinished(e)
	}
	return nil
}

// findFinished returns the waiters whose tasks have ended already, and what is to be said of these.
func (w *Watch) findFinished(waiters []*taskWaiter) (done []*taskWaiter, found []Ended) {
	w.e.state.mu.RLock()
	defer w.e.state.mu.RUnlock()
	for _, x := range waiters {
		if w.e.state.machine.IsReady(x.id) {
			continue
		}
		t, known := w.e.taskRecord(x.id)
		if t == nil || t.State.Terminal() {
			done, found = append(done, x), append(found, Ended{ID: x.id, Task: t, Known: known})
		}
	}
	return done, found
}

// addWaiters makes waiters for the ids that are not watched yet.
func (w *Watch) addWaiters(ids []uint64) ([]*taskWaiter, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	waiters := make([]*taskWaiter, 0, len(ids))
	for _, id := range ids {
		if w.tasks[id] != nil {
			continue
		}
		if len(w.tasks) == MaxWatched {
			for _, x := range waiters {
				delete(w.tasks, x.id)
			}
			return nil, ErrWatchFull
		}
		x := &taskWaiter{id: id, watch: w}
		w.tasks[id] = x
		waiters = append(waiters, x)
	}
	return waiters, nil
}

// markFinished notes that a task has ended, if it is still watched.
func (w *Watch) markFinished(e Ended) {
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
	w.finished = append(w.finished, e)
	w.wake.Notify()
}

// Forget stops watching tasks.
func (w *Watch) Forget(ids []uint64) {
	w.mu.Lock()
	var waiters []*taskWaiter
	for _, id := range ids {
		if x := w.tasks[id]; x != nil {
			delete(w.tasks, id)
			waiters = append(waiters, x)
		}
	}
	w.mu.Unlock()
	w.e.waiters.removeTasks(waiters...)
}

// Next waits until tasks have ended and returns all there are. Errors:
// *NotLeaderError when leadership ended, and ctx's.
func (w *Watch) Next(ctx context.Context) ([]Ended, Position, error) {
	for {
		if finished, pos := w.takeFinished(); len(finished) > 0 {
			return finished, pos, nil
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return nil, Position{}, ctx.Err()
		case <-w.l.closed:
			return nil, Position{}, w.e.notLeaderError()
		}
	}
}

// takeFinished returns the tasks that have ended, and looks up the records that were not kept.
func (w *Watch) takeFinished() ([]Ended, Position) {
	w.mu.Lock()
	finished := w.finished
	w.finished, w.bytes = nil, 0
	w.mu.Unlock()
	var p Position
	w.e.state.mu.RLock()
	defer w.e.state.mu.RUnlock()
	for i := range finished {
		if e := &finished[i]; e.Task == nil && e.Known {
			e.Task, _ = w.e.taskRecord(e.ID)
		}
	}
	p.Index, p.Term, _ = w.e.state.machine.Position()
	return finished, p
}

// Close ends the watch.
func (w *Watch) Close() {
	w.mu.Lock()
	waiters := make([]*taskWaiter, 0, len(w.tasks))
	for _, x := range w.tasks {
		waiters = append(waiters, x)
	}
	clear(w.tasks)
	w.mu.Unlock()
	w.e.waiters.removeTasks(waiters...)
}
