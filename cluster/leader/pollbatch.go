package leader

import "github.com/taskraft/taskraft/fsm"

// pollBatch is the batch that a poll asks about; nil: none.
type pollBatch struct {
	e    *Engine
	wait *batchWaiter
}

// pollBatch begins to watch a batch; 0: none.
func (e *Engine) pollBatch(id uint64) (*pollBatch, error) {
	if id == 0 {
		return nil, nil
	}
	if b, _ := e.lookUpBatch(id); b == nil {
		return nil, &RejectedError{Outcome: fsm.NoBatch}
	}
	return &pollBatch{e: e, wait: e.waiters.addBatch(id)}, nil
}

// finished reports whether all tasks of the batch have ended. If the batch has been
// deleted meanwhile, they had.
func (b *pollBatch) finished() bool {
	if b == nil {
		return false
	}
	now, _ := b.e.lookUpBatch(b.wait.id)
	return now == nil || now.FinishedAt != 0
}

// changed is closed when the batch may have finished.
func (b *pollBatch) changed() <-chan struct{} {
	if b == nil {
		return nil
	}
	return b.wait.done
}

// drop ends the watch.
func (b *pollBatch) drop() {
	if b != nil {
		b.e.waiters.dropBatch(b.wait)
	}
}
