package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// waiterRegistry tracks the calls that are waiting for a log index to be applied, for a task or
// batch to finish, or for a task's value. Engine.Applied wakes them, on every master.
type waiterRegistry struct {
	// numWaiters is atomic, so that applying an entry needs no lock if there are no waiters.
	numWaiters atomic.Int64

	mu         sync.Mutex
	indexes    []*indexWaiter
	tasks      map[uint64][]*taskWaiter
	batches    map[uint64][]*batchWaiter
	numQueries int // number of task waiters that have a query
}

type indexWaiter struct {
	index uint64
	done  chan struct{}
}

// taskWaiter waits for one task, on behalf of either a single call or a Watch.
type taskWaiter struct {
	id    uint64
	done  chan *fsm.Task // has a buffer of one; nil if watch is set
	watch *Watch
	query *fsm.ValueQuery // if set, a final result of the query also ends the wait
}

// notify ends the wait with the task's record. t is nil if the record has been deleted.
func (x *taskWaiter) notify(t *fsm.Task) {
	if x.watch != nil {
		x.watch.markFinished(Ended{ID: x.id, Task: t, Known: true})
		return
	}
	x.done <- t
}

func newWaiterRegistry() *waiterRegistry {
	return &waiterRegistry{tasks: make(map[uint64][]*taskWaiter), batches: make(map[uint64][]*batchWaiter)}
}

// applied wakes the waiters that an entry has satisfied. The caller must hold State.mu.
func (w *waiterRegistry) applied(a *fsm.Applied) {
	if w.numWaiters.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.wakeIndexWaiters(a.Index)
	if len(w.tasks) == 0 && len(w.batches) == 0 {
		return
	}
	for i := range a.Events {
		ev := &a.Events[i]
		if ev.Kind == fsm.BatchFinished {
			w.wakeBatchWaiters(ev.Batch)
		}
		switch {
		case ev.Task == nil:
		case ev.Kind == fsm.TaskFinished:
			w.wakeTaskWaiters(ev.Task.ID, ev.Task)
		case w.numQueries > 0 && (ev.Kind == fsm.StepRecorded || ev.Cause == fsm.CauseParked):
			w.wakeQueryWaiters(ev)
		}
	}
}

// wakeTaskWaiters notifies and removes all waiters for a task.
func (w *waiterRegistry) wakeTaskWaiters(id uint64, t *fsm.Task) {
	for _, x := range w.tasks[id] {
		x.notify(t)
		w.adjustCounts(x, -1)
	}
	delete(w.tasks, id)
}

// wakeQueryWaiters notifies and removes the waiters whose queries an event has decided.
func (w *waiterRegistry) wakeQueryWaiters(ev *fsm.Event) {
	list := w.tasks[ev.Task.ID]
	if len(list) == 0 {
		return
	}
	remaining := slices.DeleteFunc(list, func(x *taskWaiter) bool {
		if x.query == nil || !x.query.IsEndedBy(ev) {
			return false
		}
		x.notify(ev.Task)
		w.adjustCounts(x, -1)
		return true
	})
	if len(remaining) == 0 {
		delete(w.tasks, ev.Task.ID)
		return
	}
	w.tasks[ev.Task.ID] = remaining
}

// adjustCounts updates the counts when a task waiter is added (delta 1) or removed (delta -1).
func (w *waiterRegistry) adjustCounts(x *taskWaiter, delta int) {
	w.numWaiters.Add(int64(delta))
	if x.query != nil {
		w.numQueries += delta
	}
}

func (w *waiterRegistry) wakeIndexWaiters(index uint64) {
	w.indexes = slices.DeleteFunc(w.indexes, func(x *indexWaiter) bool {
		if x.index > index {
			return false
		}
		close(x.done)
		w.numWaiters.Add(-1)
		return true
	})
}

// recheckAfterRestore rechecks all waiters after the state machine has been replaced. The caller must hold
// State.mu.
func (w *waiterRegistry) recheckAfterRestore(m *fsm.Machine) {
	w.mu.Lock()
	defer w.mu.Unlock()
	index, _, _ := m.Position()
	w.wakeIndexWaiters(index)
	for id := range w.tasks {
		if m.IsReady(id) {
			continue
		}
		t, known := m.Task(id)
		if (t != nil && !t.State.Terminal()) || (t == nil && !known) {
			continue
		}
		w.wakeTaskWaiters(id, t)
	}
	for id := range w.batches { // the woken callers look up their batches themselves
		w.wakeBatchWaiters(id)
	}
}

func (w *waiterRegistry) addIndex(index uint64) *indexWaiter {
	x := &indexWaiter{index: index, done: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.indexes = append(w.indexes, x)
	w.numWaiters.Add(1)
	return x
}

func (w *waiterRegistry) removeIndex(x *indexWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.indexes, x); i >= 0 {
		w.indexes = slices.Delete(w.indexes, i, i+1)
		w.numWaiters.Add(-1)
	}
}

func (w *waiterRegistry) addTask(id uint64, query *fsm.ValueQuery) *taskWaiter {
	x := &taskWaiter{id: id, done: make(chan *fsm.Task, 1), query: query}
	w.addTasks(x)
	return x
}

func (w *waiterRegistry) addTasks(all ...*taskWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range all {
		w.tasks[x.id] = append(w.tasks[x.id], x)
		w.adjustCounts(x, 1)
	}
}

func (w *waiterRegistry) removeTask(x *taskWaiter) { w.removeTasks(x) }

func (w *waiterRegistry) removeTasks(all ...*taskWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range all {
		w.removeTaskLocked(x)
	}
}

func (w *waiterRegistry) removeTaskLocked(x *taskWaiter) {
	list := w.tasks[x.id]
	i := slices.Index(list, x)
	if i < 0 {
		return
	}
	w.adjustCounts(x, -1)
	if len(list) == 1 {
		delete(w.tasks, x.id)
		return
	}
	w.tasks[x.id] = slices.Delete(list, i, i+1)
}

// waitIndex blocks until the state machine has applied index.
func (e *Engine) waitIndex(ctx context.Context, index uint64) error {
	x := e.waiters.addIndex(index)
	defer e.waiters.removeIndex(x)
	e.state.mu.RLock()
	applied, _, _ := e.state.machine.Position()
	e.state.mu.RUnlock()
	if applied >= index {
		return nil
	}
	select {
	case <-x.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-e.stopping:
		return ErrStopped
	}
}

// WaitTask waits until a task is terminal or wait has elapsed, and returns its record. If the
// record is nil, the bool reports whether the task once existed.
func (e *Engine) WaitTask(ctx context.Context, id uint64, wait time.Duration) (*fsm.Task, bool, Position, error) {
	return e.waitTask(ctx, id, nil, wait)
}

// WaitValue waits until the result of a query on a task is final, the task is terminal, or wait has
// elapsed. It returns the same values as WaitTask.
func (e *Engine) WaitValue(ctx context.Context, id uint64, query fsm.ValueQuery, wait time.Duration) (*fsm.Task, bool, Position, error) {
	return e.waitTask(ctx, id, &query, wait)
}

func (e *Engine) waitTask(ctx context.Context, id uint64, query *fsm.ValueQuery, wait time.Duration) (*fsm.Task, bool, Position, error) {
	l, err := e.confirmLeadership(ctx)
	if err != nil {
		return nil, false, Position{}, err
	}
	x := e.waiters.addTask(id, query)
	defer e.waiters.removeTask(x)
	t, known, pos := e.lookUpTask(id)
	if t == nil || t.State.Terminal() {
		return t, known, pos, nil
	}
	if query != nil {
		if _, final := query.Find(t); final {
			return t, known, pos, nil
		}
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	select {
	case t = <-x.done:
		_, _, pos = e.lookUpTask(id)
		return t, true, pos, nil
	case <-timeout.C:
		t, known, pos = e.lookUpTask(id)
		return t, known, pos, nil
	case <-ctx.Done():
		return nil, false, Position{}, ctx.Err()
	case <-l.closed:
		return nil, false, Position{}, e.notLeaderError()
	}
}

func (e *Engine) lookUpTask(id uint64) (t *fsm.Task, known bool, p Position) {
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	t, known = e.taskRecord(id)
	p.Index, p.Term, _ = e.state.machine.Position()
	return t, known, p
}
