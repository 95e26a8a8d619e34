package preauth

import (
	"net"
	"sync/atomic"
)

// The charges for a connection.
const (
	// socketBytes covers the socket, and the goroutine that waits for its first byte.
	socketBytes = 12 << 10
	// protocolBytes covers TLS, and the buffers and goroutines of the protocol above it.
	protocolBytes = 28 << 10
	// memoryPerInputByte is the charge for each byte received. Parsed certificates and headers are much
	// larger than their encoding.
	memoryPerInputByte = 16
	// MaxInputBytes limits how much of a connection's input is charged. No protocol may retain more
	// than that without a claim of its own. Later input replaces earlier input, so the charge for a
	// load balancer's health check connection does not grow indefinitely.
	MaxInputBytes = 32 << 10
)

// Conn is an accepted connection. It has a claim while its client is anonymous, and is closed if
// that claim is evicted.
type Conn struct {
	net.Conn
	budget     *Budget
	claim      atomic.Pointer[Claim] // nil once the client has authenticated
	inputBytes atomic.Int64          // received while the client was anonymous
	onEvict    atomic.Pointer[func()]
	closed     atomic.Bool
}

// Admit charges the budget for a connection that has just been accepted.
func (b *Budget) Admit(raw net.Conn) *Conn {
	c := &Conn{Conn: raw, budget: b}
	c.claim.Store(b.Claim(raw.RemoteAddr(), socketBytes, c.evict))
	return c
}

// Replace takes c out of the budget, and admits a connection that is tunnelled inside c. The inner
// connection is charged for the protocols of both, and inherits the function that was set with
// OnEvict.
func (c *Conn) Replace(inner net.Conn) *Conn {
	c.LeaveBudget()
	admitted := c.budget.Admit(inner)
	admitted.onEvict.Store(c.onEvict.Load())
	admitted.Grow(protocolBytes)
	return admitted
}

// BeginProtocol charges for the handshake that is about to start.
func (c *Conn) BeginProtocol() { c.Grow(protocolBytes) }

// Grow charges for further memory that the connection holds, if its client is anonymous.
func (c *Conn) Grow(bytes int) {
	if claim := c.claim.Load(); claim != nil {
		claim.Grow(bytes)
	}
}

// IsAnonymous reports whether the connection counts against the budget.
func (c *Conn) IsAnonymous() bool { return c.claim.Load() != nil }

// InputBytes returns how many bytes have been read while the client was anonymous.
func (c *Conn) InputBytes() int { return int(c.inputBytes.Load()) }

// LeaveBudget takes the connection out of the budget, because its client has authenticated.
func (c *Conn) LeaveBudget() {
	if claim := c.claim.Swap(nil); claim != nil {
		claim.Release()
	}
}

// ReenterBudget puts the connection back into the budget, because a proxy has reused it for an anonymous
// request. headBytes is the part of that request that has already been read.
func (c *Conn) ReenterBudget(headBytes int) {
	if c.IsAnonymous() {
		return
	}
	c.inputBytes.Store(int64(headBytes))
	claim := c.budget.Claim(c.RemoteAddr(), socketBytes+protocolBytes+memoryPerInputByte*headBytes, c.evict)
	c.claim.Store(claim)
	if c.closed.Load() { // Close may have missed the claim
		claim.Release()
	}
}

// OnEvict sets a function that an eviction calls, to stop work that would not notice the closed socket.
func (c *Conn) OnEvict(stop func()) { c.onEvict.Store(&stop) }

func (c *Conn) evict() {
	c.Conn.Close()
	if stop := c.onEvict.Load(); stop != nil {
		(*stop)()
	}
}

// Read implements net.Conn.
func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if n > 0 && c.IsAnonymous() {
		before := c.InputBytes()
		c.inputBytes.Add(int64(n))
		if before < MaxInputBytes {
			c.Grow(memoryPerInputByte * min(n, MaxInputBytes-before))
		}
	}
	return n, err
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.closed.Store(true)
	if claim := c.claim.Load(); claim != nil {
		claim.Release()
	}
	return c.Conn.Close()
}
