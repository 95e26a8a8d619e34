package client

import (
	"sync/atomic"
	"time"
)

// maxResuming bounds how long the next call waits for callers to wake up: the processors may be busy
// with other things, and a caller that has given up never does.
const maxResuming = time.Millisecond

// resuming counts the callers of Submit that a call has answered and that have not run since. Those that
// submit in a loop are back a moment after they have. Were the next call to leave before that, they would
// wait for all of it, and need another log entry.
type resuming struct {
	left atomic.Int32 // with one for who waits
	all  chan struct{}
}

func newResuming() *resuming {
	r := &resuming{all: make(chan struct{})}
	r.add()
	return r
}

func (r *resuming) add() { r.left.Add(1) }

// done is called by each caller that was added; r may be nil.
func (r *resuming) done() {
	if r != nil && r.left.Add(-1) == 0 {
		close(r.all)
	}
}

// wait returns when all have run. None may be added any more.
func (r *resuming) wait() {
	if r.left.Add(-1) == 0 {
		return
	}
	select {
	case <-r.all:
	case <-time.After(maxResuming):
	}
}
