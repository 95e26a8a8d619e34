package worker

import (
	"sync"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// pool is a number of slots and what waits for them. Its goroutines start when they
// are first needed and wake one another one at a time, so that a batch of short
// tasks does not wake them all. It is guarded by table.mu.
type pool struct {
	slots  int
	queue  []*attempt // in order of assignment
	busy   int        // handlers that run
	wake   sync.Cond
	idle   int  // goroutines that wait
	waking bool // one of them, or a new one, is on its way
	size   int  // goroutines
}

// wakeOne makes sure that a goroutine takes the head of the queue. Called with mu held.
func (t *table) wakeOne(p *pool) {
	switch {
	case len(p.queue) == 0 || p.waking || t.paused:
	case p.idle > 0:
		p.waking = true
		p.wake.Signal()
	case p.size < p.slots:
		p.waking = true
		p.size++
		t.wg.Go(func() { t.work(p) })
	}
}

// work is one slot: it runs what is queued until close.
func (t *table) work(p *pool) {
	t.mu.Lock()
	p.waking = false
	defer func() {
		p.size--
		t.wakeOne(p) // a handler may have ended this goroutine with runtime.Goexit
		t.mu.Unlock()
	}()
	for {
		for (len(p.queue) == 0 || t.paused) && !t.closed && p.size <= p.slots {
			p.idle++
			p.wake.Wait()
			p.idle--
			p.waking = false
		}
		if t.closed || p.size > p.slots {
			return
		}
		a := p.queue[0]
		p.queue[0] = nil
		p.queue = p.queue[1:]
		if len(t.waits) > 0 && t.overdue(a) {
			t.finish(a, release(&a.task))
			continue
		}
		a.stage = running
		p.busy++
		t.wakeOne(p)
		t.execute(p, a)
	}
}

// execute runs one handler. It is called and returns with mu held.
func (t *table) execute(p *pool, a *attempt) {
	t.mu.Unlock()
	var r report
	defer func() {
		if r == (report{}) {
			r.fail = &taskraftv1.Failure{Task: a.task.ID, Fence: a.task.Fence, Error: "the handler exited its goroutine"}
		}
		if r.fail != nil || (r.release == nil && a.timedOut()) { // the masters reject a late result
			t.logFailure(a, r)
		}
		a.ctx.end(nil)
		if a.stuck.Load() {
			t.unstick(a)
		}
		t.mu.Lock()
		p.busy--
		t.payBack(p)
		if !a.lent {
			a.task.Payload = nil
		}
		if a.stage == running { // else it was handed back already
			t.finish(a, r)
		}
	}()
	if a.selfFence && t.lease.expired() { // it was assigned, or waited, too long ago
		r = release(&a.task)
		return
	}
	r = t.run(a)
	if o := a.out.Load(); o != nil {
		r = o.flush(&a.task, r)
	}
}

// close ends the pools. With join it waits for their goroutines; a handler that does
// not return would hold that up.
func (t *table) close(join bool) {
	t.mu.Lock()
	t.closed = true
	t.pool.wake.Broadcast()
	t.reserved.wake.Broadcast()
	t.stopTimers()
	t.mu.Unlock()
	if join {
		t.wg.Wait()
	}
}
