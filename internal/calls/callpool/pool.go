package callpool

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"sync"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// clientIDPrefix begins the client ids of pools. Their other 12 bytes are random.
const clientIDPrefix = "pool"

// IsPooled reports whether a client id is from a Pool, and so says nothing about who has called.
func IsPooled(clientID []byte) bool { return bytes.HasPrefix(clientID, []byte(clientIDPrefix)) }

// Pool has the client ids of one master. Each makes one call at a time, so the cluster keeps one outcome
// for it. The zero value is ready for concurrent use.
type Pool struct {
	mu   sync.Mutex
	free []*taskraftv1.Call // the last call of each idle id
}

// Take returns a number that was never used.
func (p *Pool) Take() *taskraftv1.Call {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.free); n > 0 {
		last := p.free[n-1]
		p.free = p.free[:n-1]
		return &taskraftv1.Call{ClientId: last.ClientId, Seq: last.Seq + 1, AckedBelow: last.Seq + 1}
	}
	id := make([]byte, 16)
	rand.Read(id[copy(id, clientIDPrefix):])
	return &taskraftv1.Call{ClientId: id, Seq: 1, AckedBelow: 1}
}

// Put frees the client id of a call that will not be repeated any more.
func (p *Pool) Put(c *taskraftv1.Call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, c)
}

// MarkRetry marks any call as one that may have been sent before.
//
// The cluster rejects a repeat that acknowledges earlier calls of a client that it does not know. It may
// never have known a pooled id, whose earlier calls can have been invalid or made with another token. So
// such a repeat acknowledges nothing, and must follow its first try well within fsm.KeepClient.
func MarkRetry(c *taskraftv1.Call) {
	if c.Repeat = true; IsPooled(c.ClientId) {
		c.AckedBelow = 1
	}
}

// FormatHeader returns a call as the value of the HTTP header Taskraft-Call.
func FormatHeader(c *taskraftv1.Call) string {
	h := fmt.Sprintf("%x %d %d", c.ClientId, c.Seq, c.AckedBelow)
	if c.Repeat {
		h += " again"
	}
	return h
}
