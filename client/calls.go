package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"
)

const (
	// callWindow is how far call numbers may run ahead of the oldest call under way:
	// the table remembers as many outcomes per client.
	callWindow = 1024
	// clientIDIdleTimeout is the time without calls after which a new client id is taken:
	// the table forgets clients after an hour.
	clientIDIdleTimeout = 30 * time.Minute
)

// callTracker numbers mutating calls and keeps below which number all are answered.
type callTracker struct {
	mu             sync.Mutex
	clientID       []byte // 16 random bytes; replaced, never changed
	nextSeq        uint64
	oldestPending  uint64                  // every call below is over
	finished       [callWindow / 64]uint64 // a ring of bits for the numbers from acked on
	lastStart      time.Time               // when a call last began
	windowAdvanced chan struct{}           // closed when acked rises; nil when no call waits
}

// callNumber is one call's name in the table.
type callNumber struct {
	clientID []byte
	seq      uint64
}

func newCallTracker() *callTracker {
	c := new(callTracker)
	c.renewClientID()
	return c
}

// newNonce tells a call from an identical one that a copy of this process makes under the same
// number. It comes from the operating system: a generator in this process would be copied, too.
func newNonce() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

func (c *callTracker) renewClientID() {
	c.clientID = make([]byte, 16)
	rand.Read(c.clientID)
	c.nextSeq, c.oldestPending, c.finished = 1, 1, [callWindow / 64]uint64{}
}

// start takes the next number. It waits while the oldest call under way is a
// whole window behind.
func (c *callTracker) start(ctx context.Context) (callNumber, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.nextSeq-c.oldestPending >= callWindow {
		if c.windowAdvanced == nil {
			c.windowAdvanced = make(chan struct{})
		}
		advanced := c.windowAdvanced
		c.mu.Unlock()
		select {
		case <-advanced:
			c.mu.Lock()
		case <-ctx.Done():
			c.mu.Lock()
			return callNumber{}, context.Cause(ctx)
		}
	}
	now := time.Now()
	if c.nextSeq == c.oldestPending && c.nextSeq > 1 && now.Sub(c.lastStart) > clientIDIdleTimeout {
		c.renewClientID()
	}
	c.lastStart = now
	n := callNumber{clientID: c.clientID, seq: c.nextSeq}
	c.nextSeq++
	return n, nil
}

// finish notes that the call is over: answered, or given up for good.
func (c *callTracker) finish(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finished[seq/64%(callWindow/64)] |= 1 << (seq % 64)
	before := c.oldestPending
	for c.oldestPending < c.nextSeq {
		word, bit := &c.finished[c.oldestPending/64%(callWindow/64)], uint64(1)<<(c.oldestPending%64)
		if *word&bit == 0 {
			break
		}
		*word &^= bit
		c.oldestPending++
	}
	if c.oldestPending > before && c.windowAdvanced != nil {
		close(c.windowAdvanced)
		c.windowAdvanced = nil
	}
}

func (c *callTracker) ackedBelow() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.oldestPending
}
