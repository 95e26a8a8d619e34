package preauth

import (
	"net"
	"sync/atomic"
)

// Estimates of the memory that an unauthenticated connection holds. They are charged to the
// [Budget].
const (
	// socketBytes is the estimated memory of the socket, and of the goroutine that waits for its
	// first byte.
	socketBytes = 12 << 10
	// protocolBytes is the estimated memory of TLS, and of the buffers and goroutines of the
	// protocol above it.
	protocolBytes = 28 << 10
	// memoryPerInputByte is the estimated memory, in bytes, for each byte received. Parsed
	// certificates and headers are much larger than their encoding.
	memoryPerInputByte = 16
	// MaxInputBytes is how much of an unauthenticated connection's input counts against the
	// [Budget]. A protocol that retains more input than that must make a separate [Claim] for it.
	// Further input is assumed to replace earlier input in memory. The charge for a long-lived
	// connection, such as a load balancer's health check, therefore does not grow indefinitely.
	MaxInputBytes = 32 << 10
)

// Conn is an accepted connection whose memory counts against a [Budget] until its client
// authenticates. Until then, the budget may evict the connection, which closes it.
type Conn struct {
	net.Conn
	budget     *Budget
	claim      atomic.Pointer[Claim] // the connection's share of the budget; nil once the client has authenticated
	inputBytes atomic.Int64          // received while the client was anonymous
	onEvict    atomic.Pointer[func()]
	closed     atomic.Bool
}

// Admit wraps a connection that has just been accepted, and starts counting its memory against b.
func (b *Budget) Admit(raw net.Conn) *Conn {
	c := &Conn{Conn: raw, budget: b}
	c.claim.Store(b.Claim(raw.RemoteAddr(), socketBytes, c.evict))
	return c
}

// Replace stops counting c against the memory budget, and instead counts inner, a connection that
// is tunnelled inside c. The charge for inner includes the protocol memory of c. inner also
// inherits the function that was set with OnEvict.
func (c *Conn) Replace(inner net.Conn) *Conn {
	c.LeaveBudget()
	admitted := c.budget.Admit(inner)
	admitted.onEvict.Store(c.onEvict.Load())
	admitted.Grow(protocolBytes)
	return admitted
}

// BeginProtocol adds the estimated memory of TLS and the application protocol to the connection's
// share of the [Budget]. Call it just before the handshake.
func (c *Conn) BeginProtocol() { c.Grow(protocolBytes) }

// Grow adds bytes to the memory that the connection counts against the [Budget]. It does nothing
// once the client has authenticated.
func (c *Conn) Grow(bytes int) {
	if claim := c.claim.Load(); claim != nil {
		claim.Grow(bytes)
	}
}

// IsAnonymous reports whether the connection counts against the memory budget for unauthenticated
// clients.
func (c *Conn) IsAnonymous() bool { return c.claim.Load() != nil }

// InputBytes returns how many bytes have been read while the client was anonymous.
func (c *Conn) InputBytes() int { return int(c.inputBytes.Load()) }

// LeaveBudget stops counting the connection against the memory budget for unauthenticated clients.
// Call it once the client has authenticated.
func (c *Conn) LeaveBudget() {
	if claim := c.claim.Swap(nil); claim != nil {
		claim.Release()
	}
}

// ReenterBudget counts an authenticated connection against the memory budget for unauthenticated
// clients again. That is needed when a proxy reuses the connection for a request without a
// credential. headBytes is how much of that request has already been read.
func (c *Conn) ReenterBudget(headBytes int) {
	if c.IsAnonymous() {
		return
	}
	c.inputBytes.Store(int64(headBytes))
	claim := c.budget.Claim(c.RemoteAddr(), socketBytes+protocolBytes+memoryPerInputByte*headBytes, c.evict)
	c.claim.Store(claim)
	// A concurrent Close may have run before the claim was stored, and so could not release it.
	if c.closed.Load() {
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
