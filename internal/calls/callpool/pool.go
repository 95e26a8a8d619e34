package callpool

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"sync"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// clientIDPrefix starts every pooled client id. The other 12 bytes are random.
const clientIDPrefix = "pool"

// IsPooled reports whether a client id comes from a Pool. Such an id does not identify the original
// caller.
func IsPooled(clientID []byte) bool { return bytes.HasPrefix(clientID, []byte(clientIDPrefix)) }

// DeriveClientID returns the client id of a call that a master makes on behalf of a caller. The same seed gives
// the same id on every master. Like an id from a Pool, it does not identify the caller.
func DeriveClientID(seed []byte) []byte {
	sum := sha256.Sum256(seed)
	return append([]byte(clientIDPrefix), sum[:12]...)
}

// Pool is a free list of one master's client ids. Each id makes one call at a time, so the cluster
// stores only one outcome per id. The zero value is ready to use, and is safe for concurrent use.
type Pool struct {
	mu sync.Mutex
	// free holds the client ids that are not in use. Each is stored as the last call that it made,
	// so that the next call continues the sequence.
	free []*taskraftv1.Call
}

// Take returns a call id that has never been used, and reserves its client id until Put.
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

// Put returns the client id of c to the pool. The call must not be retried afterwards.
func (p *Pool) Put(c *taskraftv1.Call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, c)
}

// MarkRetry flags a call, pooled or not, as one that may have been sent before.
//
// A call normally acknowledges its client's earlier calls. The cluster rejects a retry with such an
// acknowledgement if it does not know the client id. It may never have seen a pooled id, because
// the id's earlier calls may have been invalid or made with another token. MarkRetry therefore
// removes the acknowledgement from a pooled call. The retry must then follow the first try well
// within fsm.KeepClient, the time for which the cluster remembers an idle client.
func MarkRetry(c *taskraftv1.Call) {
	c.Repeat = true
	if IsPooled(c.ClientId) {
		c.AckedBelow = 1
	}
}

// FormatHeader formats a call id as the value of the HTTP header Taskraft-Call.
func FormatHeader(c *taskraftv1.Call) string {
	h := fmt.Sprintf("%x %d %d", c.ClientId, c.Seq, c.AckedBelow)
	if c.Repeat {
		h += " again"
	}
	return h
}
