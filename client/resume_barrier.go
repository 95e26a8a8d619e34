package client

import (
	"sync/atomic"
	"time"
)

// maxWakeupWait limits how long the batcher waits for the goroutines that were blocked in Submit to
// wake up, after it has delivered their results. A limit is needed because the CPUs may be busy
// with other work, and a caller whose context is done never reports that it is awake.
const maxWakeupWait = time.Millisecond

// wakeupBarrier lets the batcher wait, after an RPC, until the goroutines that were blocked in
// Submit for that RPC are running again. Callers that submit in a loop submit again right after
// they wake up. If the next RPC were sent before then, they would have to wait for that whole RPC,
// and would need another log entry.
type wakeupBarrier struct {
	pending  atomic.Int32 // callers that have not woken up, plus one until wait is called
	allAwake chan struct{}
}

func newWakeupBarrier() *wakeupBarrier {
	b := &wakeupBarrier{allAwake: make(chan struct{})}
	b.add()
	return b
}

func (b *wakeupBarrier) add() { b.pending.Add(1) }

// done records that one caller of Submit has woken up. Each call of add is matched by at most one
// call of done. It does nothing if b is nil.
func (b *wakeupBarrier) done() {
	if b != nil && b.pending.Add(-1) == 0 {
		close(b.allAwake)
	}
}

// wait blocks until done has been called once for every add, or for at most maxWakeupWait. add must
// not be called afterwards.
func (b *wakeupBarrier) wait() {
	if b.pending.Add(-1) == 0 {
		return
	}
	select {
	case <-b.allAwake:
	case <-time.After(maxWakeupWait):
	}
}
