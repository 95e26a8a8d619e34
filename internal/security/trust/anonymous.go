package trust

import (
	"context"
	"errors"
	"net"

	"github.com/taskraft/taskraft/internal/security/preauth"
)

// SetBudget replaces the gate's budget for unauthenticated clients, before the gate is used.
func (n *Negotiator) SetBudget(b *preauth.Budget) { n.budget = b }

// Budget returns the budget for unauthenticated clients. A nil Gate has none, and returns nil.
func (n *Negotiator) Budget() *preauth.Budget {
	if n == nil {
		return nil
	}
	return n.budget
}

// IsAnonymous reports whether a connection of Negotiator.Accept counts against the gate's budget.
func (c *Conn) IsAnonymous() bool { return c.admitted.IsAnonymous() }

// MarkAuthenticated takes a connection of Negotiator.Accept out of the gate's budget. Accept does that for
// a client certificate. The protocol above does it for every other credential.
func (c *Conn) MarkAuthenticated() {
	if !c.IsAnonymous() {
		return
	}
	c.admitted.LeaveBudget()
	if c.batcher != nil {
		c.batcher.unbuffered.Store(false)
	}
	if r, ok := c.admitted.Conn.(*relayedConn); ok {
		r.confirm()
	}
}

// MarkAnonymous puts a connection of Negotiator.Accept back into the gate's budget, for a request without a
// credential, of which headBytes have been read. The connection may then be closed, so it must carry no
// other request.
func (c *Conn) MarkAnonymous(headBytes int) {
	c.admitted.ReenterBudget(headBytes)
	if c.batcher != nil {
		c.batcher.unbuffered.Store(true)
	}
}

// Charge adds bytes to the claim of an anonymous connection.
func (c *Conn) Charge(bytes int) { c.admitted.Grow(bytes) }

// OnEvict sets a function that is called if the gate's budget closes the connection.
func (l *LazyConn) OnEvict(stop func()) { l.admitted.OnEvict(stop) }

type anonymousKey struct{}

// WithAnonymous returns the context of a request without a credential, which has c to itself.
func WithAnonymous(ctx context.Context, c *Conn) context.Context {
	return context.WithValue(ctx, anonymousKey{}, c)
}

// AnonymousConn returns the connection of WithAnonymous, or nil if there is none.
func AnonymousConn(ctx context.Context) *Conn {
	c, _ := ctx.Value(anonymousKey{}).(*Conn)
	return c
}

var errHandshakeTooLarge = errors.New("the TLS handshake is too large")

// handshakeLimit fails a TLS handshake that needs more input than the budget charges for. crypto/tls
// would accept 256 KiB of certificates, and keep them for the life of the connection.
type handshakeLimit struct {
	net.Conn
	admitted *preauth.Conn // nil after the handshake
}

// Read implements net.Conn.
func (h *handshakeLimit) Read(b []byte) (int, error) {
	if h.admitted != nil && h.admitted.InputBytes() >= preauth.MaxInputBytes {
		return 0, errHandshakeTooLarge
	}
	return h.Conn.Read(b)
}
