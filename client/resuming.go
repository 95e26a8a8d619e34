package client

import (
	"sync/atomic"
	"time"
)

// maxResumeWait bounds how long the next call waits for callers to wake up: the processors may be busy
// with other things, and a caller that has given up never does.
const maxResumeWait = time.Millisecond

// resumeBarrier counts the callers of Submit that a call has answered and that have not run since. Those that
// submit in a loop are back a moment after they have. Were the next call to leave before that, they would
// wait for all of it, and need another log entry.
type resumeBarrier struct {
	pending    atomic.Int32 // with one for who waits
	allResumed chan struct{}
}

func newResumeBarrier() *resumeBarrier {
	b := &resumeBarrier{allResumed: make(chan struct{})}
	b.add()
	return b
}

func (b *resumeBarrier) add() { b.pending.Add(1) }

// done is called by each caller that was added; r may be nil.
func (b *resumeBarrier) done() {
	if b != nil && b.pending.Add(-1) == 0 {
		close(b.allResumed)
	}
}

// wait returns when all have run. None may be added any more.
func (b *resumeBarrier) wait() {
	if b.pending.Add(-1) == 0 {
		return
	}
	select {
	case <-b.allResumed:
	case <-time.After(maxResumeWait):
	}
}
