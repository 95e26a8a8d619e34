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

func (w *waiters) addBatch(id uint64) *batchWaiter {
	x := &batchWaiter{id: id, done: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.batches[id] = append(w.batches[id], x)
	w.n.Add(1)
	return x
}

// endBatch wakes the calls that wait for a batch. Called with w.mu held.
func (w *waiters) endBatch(id uint64) {
	for _, x := range w.batches[id] {
		close(x.done)
		w.n.Add(-1)
	}
	delete(w.batches, id)
}

func (w *waiters) dropBatch(x *batchWaiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	list := w.batches[x.id]
	i := slices.Index(list, x)
	if i < 0 {
		return
	}
	w.n.Add(-1)
	if len(list) == 1 {
		delete(w.batches, x.id)
		return
	}
	w.batches[x.id] = slices.Delete(list, i, i+1)
}

// WaitBatch returns a batch once all its tasks have ended, or as it is after wait.
func (e *Engine) WaitBatch(ctx context.Context, id uint64, wait time.Duration) (*fsm.Batch, Position, error) {
	l, err := e.confirm(ctx)
	if err != nil {
		return nil, Position{}, err
	}
	x := e.waiters.addBatch(id)
	defer e.waiters.dropBatch(x)
	b, pos := e.lookUpBatch(id)
	if b == nil || b.FinishedAt != 0 {
		return b, pos, nil
	}
	enough := time.NewTimer(wait)
	defer enough.Stop()
	select {
	case <-x.done:
	case <-enough.C:
	case <-ctx.Done():
		return nil, Position{}, ctx.Err()
	case <-l.closed:
		return nil, Position{}, e.notLeader()
	}
	b, pos = e.lookUpBatch(id)
	return b, pos, nil
}

func (e *Engine) lookUpBatch(id uint64) (b *fsm.Batch, p Position) {
	e.table.mu.RLock()
	defer e.table.mu.RUnlock()
	p.Index, p.Term, _ = e.table.machine.Position()
	return e.table.machine.Batch(id), p
}
