package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"sync"
	"time"
)

const (
	// callWindowSize is the size of the sliding window of mutating calls: it limits how far the
	// sequence number of a new call may be ahead of that of the oldest unfinished call. To
	// deduplicate retries, the state machine stores that many outcomes for each client.
	callWindowSize = 1024
	// clientIDIdleTimeout is the time without calls after which the Client takes a new client id,
	// because the state machine evicts idle clients after an hour.
	clientIDIdleTimeout = 30 * time.Minute
)

// callTracker assigns sequence numbers to mutating calls, so that the masters can deduplicate
// retries. It also tracks the oldest unfinished call, below which the masters may discard outcomes.
type callTracker struct {
	mu             sync.Mutex
	clientID       []byte // 16 random bytes; replaced, but never modified in place
	nextSeq        uint64
	oldestPending  uint64                      // all calls with lower numbers have finished
	finishedBitmap [callWindowSize / 64]uint64 // ring buffer with one bit for each call from oldestPending on
	lastStart      time.Time                   // when the latest call started
	windowAdvanced chan struct{}               // closed when oldestPending rises; nil if no call is waiting
}

// callNumber is the unique id of a mutating call. Every retry carries the same callNumber, so that
// the masters apply the call only once.
type callNumber struct {
	clientID []byte
	seq      uint64
}

func newCallTracker() *callTracker {
	c := new(callTracker)
	c.renewClientID()
	return c
}

// newNonce returns a random number to send with a mutating call. A clone of this process, such as a
// restored VM snapshot, may make an identical call with the same client id and sequence number, and
// the nonce tells the two calls apart. newNonce uses the operating system's generator, because a
// generator inside the process would be cloned too.
func newNonce() uint64 {
	var b [8]byte
	rand.Read(b[:])
	return binary.LittleEndian.Uint64(b[:])
}

// renewClientID takes a new random client id, and restarts the numbering at 1.
func (c *callTracker) renewClientID() {
	c.clientID = make([]byte, 16)
	rand.Read(c.clientID)
	c.nextSeq = 1
	c.oldestPending = 1
	c.finishedBitmap = [callWindowSize / 64]uint64{}
}

// start assigns the next sequence number to a new call. It blocks while the oldest unfinished call
// is callWindowSize numbers behind. When the call is over, the caller must call c.finish with that
// sequence number.
func (c *callTracker) start(ctx context.Context) (callNumber, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.nextSeq-c.oldestPending >= callWindowSize {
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

// finish records that a call will not be sent again, because it has a response or was abandoned.
func (c *callTracker) finish(seq uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finishedBitmap[seq/64%(callWindowSize/64)] |= 1 << (seq % 64)
	before := c.oldestPending
	for c.oldestPending < c.nextSeq {
		word := &c.finishedBitmap[c.oldestPending/64%(callWindowSize/64)]
		bit := uint64(1) << (c.oldestPending % 64)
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
