package leader

import "github.com/taskraft/taskraft/fsm"

// batchWatch is the batch that a poll asks about; nil: none.
type batchWatch struct {
	e      *Engine
	waiter *batchWaiter
}

// watchBatch begins to watch a batch; 0: none.
func (e *Engine) watchBatch(id uint64) (*batchWatch, error) {
	if id == 0 {
		return nil, nil
	}
	if b, _ := e.lookUpBatch(id); b == nil {
		return nil, &RejectedError{Outcome: fsm.NoBatch}
	}
	return &batchWatch{e: e, waiter: e.waiters.addBatch(id)}, nil
}

// isFinished reports whether all tasks of the batch have ended. If the batch has been
// deleted meanwhile, they had.
func (b *batchWatch) isFinished() bool {
	if b == nil {
		return false
	}
	now, _ := b.e.lookUpBatch(b.waiter.id)
	return now == nil || now.FinishedAt != 0
}

// changed is closed when the batch may have finished.
func (b *batchWatch) changed() <-chan struct{} {
	if b == nil {
		return nil
	}
	return b.waiter.done
}

// close ends the watch.
func (b *batchWatch) close() {
	if b != nil {
		b.e.waiters.removeBatch(b.waiter)
	}
}
