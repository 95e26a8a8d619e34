package client

import (
	"sync/atomic"
	"time"
)

// maxResumeWait limits how long the batcher waits for callers to resume. The CPUs may be busy with
// other work, and a caller whose context is done never reports back.
const maxResumeWait = time.Millisecond

// resumeBarrier lets the batcher wait until the callers of Submit that one call has served are
// running again. Callers that submit in a loop come back right after they resume. If the next call
// were sent before then, they would have to wait for that whole call, and would need another log
// entry.
type resumeBarrier struct {
	pending    atomic.Int32 // callers that have not resumed, plus one until wait is called
	allResumed chan struct{}
}

func newResumeBarrier() *resumeBarrier {
	b := &resumeBarrier{allResumed: make(chan struct{})}
	b.add()
	return b
}

func (b *resumeBarrier) add() { b.pending.Add(1) }

// done records that one added caller has resumed. It does nothing if b is nil.
func (b *resumeBarrier) done() {
	if b != nil && b.pending.Add(-1) == 0 {
		close(b.allResumed)
	}
}

// wait blocks until all added callers have resumed, or for at most maxResumeWait. add must not be
// called afterwards.
func (b *resumeBarrier) wait() {
	if b.pending.Add(-1) == 0 {
		return
	}
	select {
	case <-b.allResumed:
	case <-time.After(maxResumeWait):
	}
}
