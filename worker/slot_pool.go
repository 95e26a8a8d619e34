package worker

import (
	"sync"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// slotPool is a set of slots and the queue of attempts that wait for them. Each slot is a
// goroutine, which is started on demand. The goroutines wake each other one at a time, so that a
// batch of short tasks does not wake them all. A slotPool is guarded by attemptTable.mu.
type slotPool struct {
	slots      int
	queue      []*attempt // in order of assignment
	busy       int        // number of running handlers
	wake       sync.Cond
	idle       int  // number of goroutines waiting on wake
	waking     bool // a goroutine has been signalled or started, but has not run yet
	goroutines int
}

// wakeOne wakes or starts a goroutine to take the head of the queue, if a slot is free and the
// table is not paused. The caller must hold t.mu.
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

// runSlot is the goroutine of one slot. It runs queued attempts until the table is closed or the
// pool has shrunk.
func (t *attemptTable) runSlot(p *slotPool) {
	t.mu.Lock()
	p.waking = false
	defer func() {
		p.goroutines--
		t.wakeOne(p) // replaces this goroutine if a handler has called runtime.Goexit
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

// runAttempt runs one attempt in the current slot and queues its report. The caller must hold t.mu,
// which runAttempt releases while the handler runs.
func (t *attemptTable) runAttempt(p *slotPool, a *attempt) {
	t.mu.Unlock()
	var r report
	defer func() {
		if r == (report{}) {
			r.fail = &taskraftv1.Failure{Task: a.task.ID, Fence: a.task.Fence, Error: "the handler exited its goroutine"}
		}
		if r.fail != nil {
			t.logFailure(a, r)
		}
		a.ctx.cancelWith(nil)
		t.mu.Lock()
		if a.stuck {
			t.clearStuck(a)
		}
		p.busy--
		t.returnOwedSlot(p)
		if !a.usedByKeptHandler {
			a.task.Payload = nil
		}
		if a.stage == stageRunning { // otherwise the attempt has already been released
			t.finish(a, r)
		}
	}()
	if a.selfFence && t.lease.isExpired() { // the lease expired before the attempt could start
		r = releaseReport(&a.task)
		return
	}
	r = t.run(a)
	if o := a.out.Load(); o != nil {
		a.handlerReturned.Store(true)
		r = o.flush(&a.task, r)
	}
}

// close stops the pools. If join is true, it waits for their goroutines, and so blocks for as long
// as any handler is running.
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
