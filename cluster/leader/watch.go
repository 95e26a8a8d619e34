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
	// maxWatchBytes limits the task records that a Watch buffers until the caller fetches
	// them. Beyond the limit, Next looks the records up again.
	maxWatchBytes = 8 << 20
)

// Ended is a Watch's report that a task has finished or does not exist.
type Ended struct {
	ID    uint64
	Task  *fsm.Task // immutable; nil if there is no record
	Known bool      // if Task is nil, whether the task once existed
}

// Watch reports each of a set of tasks once, when it finishes. It is valid for one term of this
// master as the leader.
type Watch struct {
	e    *Engine
	l    *leadership
	wake notify.Wakeup

	mu       sync.Mutex // acquired after State.mu and waiterRegistry.mu
	tasks    map[uint64]*taskWaiter
	finished []Ended
	bytes    int // size of the results and histories in finished
}

// Watch returns an empty Watch, after a quorum has confirmed that this master is the leader. It
// fails with *NotLeaderError or the context's error.
func (e *Engine) Watch(ctx context.Context) (*Watch, error) {
	l, err := e.confirmLeadership(ctx)
	if err != nil {
		return nil, err
	}
	return &Watch{e: e, l: l, wake: notify.NewWakeup(), tasks: make(map[uint64]*taskWaiter)}, nil
}

// Add adds tasks to the watch. A task that is already finished or unknown is reported only after a
// quorum has confirmed that this master is the leader. Add fails with ErrWatchFull, *NotLeaderError
// or the context's error.
func (w *Watch) Add(ctx context.Context, ids []uint64) error {
	waiters, err := w.addWaiters(ids)
	if err != nil {
		return err
	}
	w.e.waiters.addTasks(waiters...)
	if done, _ := w.findFinished(waiters); len(done) == 0 {
		// None of the tasks has finished, so there is nothing to report that would need a quorum's
		// confirmation. Next will report either their end or the loss of leadership.
		return nil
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

// findFinished returns the waiters whose tasks are already finished or have no record, and a report
// for each.
func (w *Watch) findFinished(waiters []*taskWaiter) (done []*taskWaiter, found []Ended) {
	w.e.state.mu.RLock()
	defer w.e.state.mu.RUnlock()
	for _, x := range waiters {
		if w.e.state.machine.IsReady(x.id) {
			continue
		}
		t, known := w.e.taskRecord(x.id)
		if t == nil || t.State.Terminal() {
			done = append(done, x)
			found = append(found, Ended{ID: x.id, Task: t, Known: known})
		}
	}
	return done, found
}

// addWaiters creates waiters for the ids that are not yet watched. If that would exceed MaxWatched,
// it adds none.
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

// markFinished queues the report of a task for Next, if the task is still watched.
func (w *Watch) markFinished(e Ended) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.tasks[e.ID] == nil {
		return
	}
	delete(w.tasks, e.ID)
	if e.Task != nil {
		if n := e.Task.HeapBytes(); w.bytes+n > maxWatchBytes {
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

// Next waits until at least one task has finished, and returns all pending reports. It fails with
// *NotLeaderError if leadership is lost, or with the context's error.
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

// takeFinished removes and returns the pending reports, and looks up the records that were not
// buffered.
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

// Close stops watching all tasks.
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
