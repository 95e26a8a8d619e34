package leader

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// waiters are calls that wait for the table to reach an index, for a task or batch to end, or for a task's
// value. They are served by Applied, on every master.
type waiters struct {
	n atomic.Int64 // their number; with none, applied has nothing to do

	mu      sync.Mutex
	indexes []*indexWaiter
	tasks   map[uint64][]*taskWaiter
	batches map[uint64][]*batchWaiter
	queries int // how many of tasks have a query
}

type indexWaiter struct {
	index uint64
	done  chan struct{}
}

// taskWaiter waits for one task: for a single call or for a Watch.
type taskWaiter struct {
	id    uint64
	done  chan *fsm.Task // buffered: 1; nil: of a watch
	watch *Watch
	query *fsm.ValueQuery // if set, its result also ends the wait
}

// end reports that the task has ended; nil: its record has been deleted.
func (x *taskWaiter) end(t *fsm.Task) {
	if x.watch != nil {
		x.watch.end(Ended{ID: x.id, Task: t, Known: true})
		return
	}
	x.done <- t
}

func newWaiters() *waiters {
	return &waiters{tasks: make(map[uint64][]*taskWaiter), batches: make(map[uint64][]*batchWaiter)}
}

// applied wakes the calls that waited for this entry. Called with State.mu held.
func (w *waiters) applied(a *fsm.Applied) {
	if w.n.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reached(a.Index)
	if len(w.tasks) == 0 && len(w.batches) == 0 {
		return
	}
	for i := range a.Events {
		ev := &a.Events[i]
		if ev.Kind == fsm.BatchFinished {
			w.endBatch(ev.Batch)
		}
		switch {
		case ev.Task == nil:
		case ev.Kind == fsm.TaskFinished:
			w.endTask(ev.Task.ID, ev.Task)
		case w.queries > 0 && (ev.Kind == fsm.StepRecorded || ev.Cause == fsm.CauseParked):
			w.endQueries(ev)
		}
	}
}

// endTask ends all waits for a task.
func (w *waiters) endTask(id uint64, t *fsm.Task) {
	for _, x := range w.tasks[id] {
		x.end(t)
		w.count(x, -1)
	}
	delete(w.tasks, id)
}

// endQueries ends the waits for the values that an event has decided.
func (w *waiters) endQueries(ev *fsm.Event) {
	list := w.tasks[ev.Task.ID]
	if len(list) == 0 {
		return
	}
	left := slices.DeleteFunc(list, func(x *taskWaiter) bool {
		if x.query == nil || !x.query.IsEndedBy(ev) {
			return false
		}
		x.end(ev.Task)
		w.count(x, -1)
		return true
	})
	if len(left) == 0 {
		delete(w.tasks, ev.Task.ID)
		return
	}
	w.tasks[ev.Task.ID] = left
}

// count notes that a task's waiter comes (1) or goes (-1).
func (w *waiters) count(x *taskWaiter, change int) {
	w.n.Add(int64(change))
	if x.query != nil {
		w.queries += change
	}
}

func (w *waiters) reached(index uint64) {
	w.indexes = slices.DeleteFunc(w.indexes, func(x *indexWaiter) bool {
		if x.index > index {
			return false
		}
		close(x.done)
		w.n.Add(-1)
		return true
	})
}

// restored checks everything again, because the table was replaced. Called with State.mu
// held.
func (w *waiters) restored(m *fsm.Machine) {
	w.mu.Lock()
	defer w.mu.Unlock()
	index, _, _ := m.Position()
	w.reached(index)
	for id := range w.tasks {
		if m.IsReady(id) {
			continue
		}
		t, known := m.Task(id)
		if (t != nil && !t.State.Terminal()) || (t == nil && !known) {
			continue
		}
		w.endTask(id, t)
	}
	for id := range w.batches { // the calls check their batches themselves
		w.endBatch(id)
	}
}

func (w *waiters) addIndex(index uint64) *indexWaiter {
	x := &indexWaiter{index: index, done: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.indexes = append(w.indexes, x)
	w.n.Add(1)
	return x
}

func (w *waiters) dropIndex(x *indexWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.indexes, x); i >= 0 {
		w.indexes = slices.Delete(w.indexes, i, i+1)
		w.n.Add(-1)
	}
}

func (w *waiters) addTask(id uint64, query *fsm.ValueQuery) *taskWaiter {
	x := &taskWaiter{id: id, done: make(chan *fsm.Task, 1), query: query}
	w.addTasks(x)
	return x
}

func (w *waiters) addTasks(all ...*taskWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range all {
		w.tasks[x.id] = append(w.tasks[x.id], x)
		w.count(x, 1)
	}
}

func (w *waiters) dropTask(x *taskWaiter) { w.dropTasks(x) }

func (w *waiters) dropTasks(all ...*taskWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, x := range all {
		w.drop(x)
	}
}

func (w *waiters) drop(x *taskWaiter) {
	list := w.tasks[x.id]
	i := slices.Index(list, x)
	if i < 0 {
		return
	}
	w.count(x, -1)
	if len(list) == 1 {
		delete(w.tasks, x.id)
		return
	}
	w.tasks[x.id] = slices.Delete(list, i, i+1)
}

// waitIndex returns once the table has applied index.
func (e *Engine) waitIndex(ctx context.Context, index uint64) error {
	x := e.waiters.addIndex(index)
	defer e.waiters.dropIndex(x)
	e.table.mu.RLock()
	have, _, _ := e.table.machine.Position()
	e.table.mu.RUnlock()
	if have >= index {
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

// WaitTask returns the task once it is terminal, or as it is after wait.
func (e *Engine) WaitTask(ctx context.Context, id uint64, wait time.Duration) (*fsm.Task, bool, Position, error) {
	return e.waitTask(ctx, id, nil, wait)
}

// WaitValue is like WaitTask, but also returns as soon as the result of a query is final.
func (e *Engine) WaitValue(ctx context.Context, id uint64, query fsm.ValueQuery, wait time.Duration) (*fsm.Task, bool, Position, error) {
	return e.waitTask(ctx, id, &query, wait)
}

func (e *Engine) waitTask(ctx context.Context, id uint64, query *fsm.ValueQuery, wait time.Duration) (*fsm.Task, bool, Position, error) {
	l, err := e.confirm(ctx)
	if err != nil {
		return nil, false, Position{}, err
	}
	x := e.waiters.addTask(id, query)
	defer e.waiters.dropTask(x)
	t, known, pos := e.lookUp(id)
	if t == nil || t.State.Terminal() {
		return t, known, pos, nil
	}
	if query != nil {
		if _, final := query.Find(t); final {
			return t, known, pos, nil
		}
	}
	enough := time.NewTimer(wait)
	defer enough.Stop()
	select {
	case t = <-x.done:
		_, _, pos = e.lookUp(id)
		return t, true, pos, nil
	case <-enough.C:
		t, known, pos = e.lookUp(id)
		return t, known, pos, nil
	case <-ctx.Done():
		return nil, false, Position{}, ctx.Err()
	case <-l.closed:
		return nil, false, Position{}, e.notLeader()
	}
}

func (e *Engine) lookUp(id uint64) (t *fsm.Task, known bool, p Position) {
	e.table.mu.RLock()
	defer e.table.mu.RUnlock()
	t, known = e.record(id)
	p.Index, p.Term, _ = e.table.machine.Position()
	return t, known, p
}
