package worker

import (
	"sync"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// slotPool is a number of slots and what waits for them. Its goroutines start when they
// are first needed and wake one another one at a time, so that a batch of short
// tasks does not wake them all. It is guarded by attemptTable.mu.
type slotPool struct {
	slots      int
	queue      []*attempt // in order of assignment
	busy       int        // handlers that run
	wake       sync.Cond
	idle       int  // goroutines that wait
	waking     bool // one of them, or a new one, is on its way
	goroutines int  // goroutines
}

// wakeOne makes sure that a goroutine takes the head of the queue. Called with mu held.
func (t *attemptTable) wakeOne(p *slotPool) {
	switch {
	case len(p.queue) == 0 || p.waking || t.paused:
	case p.idle > 0:
		p.waking = true
		p.wake.Signal()
	case p.goroutines < p.slots:
		p.waking = true
		p.goroutines++
		t.wg.Go(func() { t.runSlot(p) })
	}
}

// runSlot is one slot: it runs what is queued until close.
func (t *attemptTable) runSlot(p *slotPool) {
	t.mu.Lock()
	p.waking = false
	defer func() {
		p.goroutines--
		t.wakeOne(p) // a handler may have ended this goroutine with runtime.Goexit
		t.mu.Unlock()
	}()
	for {
		for (len(p.queue) == 0 || t.paused) && !t.closed && p.goroutines <= p.slots {
			p.idle++
			p.wake.Wait()
			p.idle--
			p.waking = false
		}
		if t.closed || p.goroutines > p.slots {
			return
		}
		a := p.queue[0]
		p.queue[0] = nil
		p.queue = p.queue[1:]
		if len(t.slotDeadlines) > 0 && t.endSlotWait(a) {
			t.finish(a, releaseReport(&a.task))
			continue
		}
		a.stage = stageRunning
		p.busy++
		t.wakeOne(p)
		t.runAttempt(p, a)
	}
}

// runAttempt runs one handler. It is called and returns with mu held.
func (t *attemptTable) runAttempt(p *slotPool, a *attempt) {
	t.mu.Unlock()
	var r report
	defer func() {
		if r == (report{}) {
			r.fail = &taskraftv1.Failure{Task: a.task.ID, Fence: a.task.Fence, Error: "the handler exited its goroutine"}
		}
		if r.fail != nil || (r.release == nil && a.hasTimedOut()) { // the masters reject a late result
			t.logFailure(a, r)
		}
		a.ctx.cancelWith(nil)
		if a.stuck.Load() {
			t.clearStuck(a)
		}
		t.mu.Lock()
		p.busy--
		t.returnOwedSlot(p)
		if !a.lentToKept {
			a.task.Payload = nil
		}
		if a.stage == stageRunning { // else it was handed back already
			t.finish(a, r)
		}
	}()
	if a.selfFence && t.lease.isExpired() { // it was assigned, or waited, too long ago
		r = releaseReport(&a.task)
		return
	}
	r = t.run(a)
	if o := a.out.Load(); o != nil {
		r = o.flush(&a.task, r)
	}
}

// close ends the pools. With join it waits for their goroutines; a handler that does
// not return would hold that up.
func (t *attemptTable) close(join bool) {
	t.mu.Lock()
	t.closed = true
	t.pool.wake.Broadcast()
	t.broadcastPool.wake.Broadcast()
	t.stopTimers()
	t.mu.Unlock()
	if join {
		t.wg.Wait()
	}
}
