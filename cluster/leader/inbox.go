package leader

import (
	"sync"
	"sync/atomic"
)

// inbox is the bounded queue in front of the proposer. The proposer drains the whole queue at once,
// so callers do not block while it builds an entry.
type inbox struct {
	capacity int
	waiting  atomic.Int64  // proposals in the inbox or in the proposer's backlog
	arrived  atomic.Uint64 // total number of proposals accepted

	mu      sync.Mutex
	closed  bool
	pending []*proposal
}

type putResult uint8

const (
	inboxAccepted putResult = iota
	inboxFull
	inboxClosed
)

func newInbox(capacity int) *inbox { return &inbox{capacity: capacity} }

func (in *inbox) put(p *proposal) putResult {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed {
		return inboxClosed
	}
	if in.waiting.Load() >= int64(in.capacity) {
		return inboxFull
	}
	in.waiting.Add(1)
	in.arrived.Add(1)
	in.pending = append(in.pending, p)
	return inboxAccepted
}

// drain moves all pending proposals from the inbox to the end of the given slice, and returns the
// extended slice.
func (in *inbox) drain(into []*proposal) []*proposal {
	in.mu.Lock()
	defer in.mu.Unlock()
	into = append(into, in.pending...)
	clear(in.pending)
	in.pending = in.pending[:0]
	return into
}

func (in *inbox) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.closed = true
}
