package leader

import (
	"context"
	"slices"
	"time"

	"github.com/taskraft/taskraft/fsm"
)

// batchWaiter is one call that waits for a batch.
type batchWaiter struct {
	id   uint64
	done chan struct{} // closed when the batch may have finished
}

func (w *waiterRegistry) addBatch(id uint64) *batchWaiter {
	x := &batchWaiter{id: id, done: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.batches[id] = append(w.batches[id], x)
	w.numWaiters.Add(1)
	return x
}

// wakeBatchWaiters wakes and removes all waiters for a batch. The caller must hold w.mu.
func (w *waiterRegistry) wakeBatchWaiters(id uint64) {
	for _, x := range w.batches[id] {
		close(x.done)
		w.numWaiters.Add(-1)
	}
	delete(w.batches, id)
}

func (w *waiterRegistry) removeBatch(x *batchWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.batches[x.id]
	i := slices.Index(list, x)
	if i < 0 {
		return
	}
	w.numWaiters.Add(-1)
	if len(list) == 1 {
		delete(w.batches, x.id)
		return
	}
	w.batches[x.id] = slices.Delete(list, i, i+1)
}

// WaitBatch waits until all tasks of a batch have finished or wait has elapsed, and returns the
// batch.
func (e *Engine) WaitBatch(ctx context.Context, id uint64, wait time.Duration) (*fsm.Batch, Position, error) {
	l, err := e.confirmLeadership(ctx)
	if err != nil {
		return nil, Position{}, err
	}
	x := e.waiters.addBatch(id)
	defer e.waiters.removeBatch(x)
	b, pos := e.lookUpBatch(id)
	if b == nil || b.FinishedAt != 0 {
		return b, pos, nil
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	select {
	case <-x.done:
	case <-timeout.C:
	case <-ctx.Done():
		return nil, Position{}, ctx.Err()
	case <-l.closed:
		return nil, Position{}, e.notLeaderError()
	}
	b, pos = e.lookUpBatch(id)
	return b, pos, nil
}

func (e *Engine) lookUpBatch(id uint64) (b *fsm.Batch, p Position) {
	e.state.mu.RLock()
	defer e.state.mu.RUnlock()
	p.Index, p.Term, _ = e.state.machine.Position()
	return e.state.machine.Batch(id), p
}
