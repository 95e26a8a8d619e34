package client

import (
	"sync/atomic"
	"time"
)

// maxWakeupWait limits how long the batcher waits for callers to resume. The CPUs may be busy with
// other work, and a caller whose context is done never reports back.
const maxWakeupWait = time.Millisecond

// wakeupBarrier lets the batcher wait until the callers of Submit that one call has served are
// running again. Callers that submit in a loop come back right after they resume. If the next call
// were sent before then, they would have to wait for that whole call, and would need another log
// entry.
type wakeupBarrier struct {
	pending  atomic.Int32 // callers that have not resumed, plus one until wait is called
	allAwake chan struct{}
}

func newWakeupBarrier() *wakeupBarrier {
	b := &wakeupBarrier{allAwake: make(chan struct{})}
	b.add()
	return b
}

func (b *wakeupBarrier) add() { b.pending.Add(1) }

// done records that one added caller has resumed. It does nothing if b is nil.
func (b *wakeupBarrier) done() {
	if b != nil && b.pending.Add(-1) == 0 {
		close(b.allAwake)
	}
}

// wait blocks until all added callers have resumed, or for at most maxWakeupWait. add must not be
// called afterwards.
func (b *wakeupBarrier) wait() {
	if b.pending.Add(-1) == 0 {
		return
	}
	select {
	case <-b.allAwake:
	case <-time.After(maxWakeupWait):
	}
}
