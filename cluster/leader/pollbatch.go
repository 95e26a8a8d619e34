package leader

import "github.com/taskraft/taskraft/fsm"

// batchWatch watches the batch that a poll names. A nil *batchWatch is valid, and stands for a poll
// without a batch.
type batchWatch struct {
	e      *Engine
	waiter *batchWaiter
}

// watchBatch starts watching a batch. It returns nil if id is 0.
func (e *Engine) watchBatch(id uint64) (*batchWatch, error) {
	if id == 0 {
		return nil, nil
	}
	if b, _ := e.lookUpBatch(id); b == nil {
		return nil, &RejectedError{Outcome: fsm.NoBatch}
	}
	return &batchWatch{e: e, waiter: e.waiters.addBatch(id)}, nil
}

// isFinished reports whether all tasks of the batch have finished. A batch that has since been
// deleted counts as finished.
func (b *batchWatch) isFinished() bool {
	if b == nil {
		return false
	}
	now, _ := b.e.lookUpBatch(b.waiter.id)
	return now == nil || now.FinishedAt != 0
}

// changed returns a channel that is closed when the batch may have finished.
func (b *batchWatch) changed() <-chan struct{} {
	if b == nil {
		return nil
	}
	return b.waiter.done
}

// close stops watching the batch.
func (b *batchWatch) close() {
	if b != nil {
		b.e.waiters.removeBatch(b.waiter)
	}
}
