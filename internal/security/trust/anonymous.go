package trust

import (
	"context"
	"errors"
	"net"

	"github.com/taskraft/taskraft/internal/security/preauth"
)

// SetBudget replaces the budget for unauthenticated clients. Call it before the Negotiator is used.
func (n *Negotiator) SetBudget(b *preauth.Budget) { n.budget = b }

// Budget returns the budget for unauthenticated clients, or nil for a nil Negotiator.
func (n *Negotiator) Budget() *preauth.Budget {
	if n == nil {
		return nil
	}
	return n.budget
}

// IsAnonymous reports whether a connection from [Negotiator.Accept] counts against the budget.
func (c *Conn) IsAnonymous() bool { return c.preauthConn.IsAnonymous() }

// MarkAuthenticated takes a connection from [Negotiator.Accept] out of the budget. Accept does so
// for a valid client certificate. For any other credential, the application protocol must call it.
func (c *Conn) MarkAuthenticated() {
	if !c.IsAnonymous() {
		return
	}
	c.preauthConn.LeaveBudget()
	if c.batcher != nil {
		c.batcher.unbuffered.Store(false)
	}
	if r, ok := c.preauthConn.Conn.(*relayedConn); ok {
		r.confirmAuthentication()
	}
}

// MarkAnonymous puts a connection from [Negotiator.Accept] back into the budget, for a request
// without a credential of which headBytes have been read. The connection may then be evicted, so it
// must carry no other request.
func (c *Conn) MarkAnonymous(headBytes int) {
	c.preauthConn.ReenterBudget(headBytes)
	if c.batcher != nil {
		c.batcher.unbuffered.Store(true)
	}
}

// Charge adds bytes to the claim of an anonymous connection.
func (c *Conn) Charge(bytes int) { c.preauthConn.Grow(bytes) }

// OnEvict sets a function that is called if the budget evicts the connection.
func (l *LazyConn) OnEvict(stop func()) { l.preauthConn.OnEvict(stop) }

type anonymousKey struct{}

// WithAnonymous returns the context for a request without a credential, which must be the only
// request on c.
func WithAnonymous(ctx context.Context, c *Conn) context.Context {
	return context.WithValue(ctx, anonymousKey{}, c)
}

// AnonymousConn returns the connection that was passed to WithAnonymous, or nil if there is none.
func AnonymousConn(ctx context.Context) *Conn {
	c, _ := ctx.Value(anonymousKey{}).(*Conn)
	return c
}

var errHandshakeTooLarge = errors.New("the TLS handshake is too large")

// handshakeLimit fails a TLS handshake that needs more input than the budget charges for. crypto/tls
// would accept 256 KiB of certificates, and keep them for the life of the connection.
type handshakeLimit struct {
	net.Conn
	preauthConn *preauth.Conn // nil after the handshake
}

// Read implements net.Conn.
func (h *handshakeLimit) Read(b []byte) (int, error) {
	if h.preauthConn != nil && h.preauthConn.InputBytes() >= preauth.MaxInputBytes {
		return 0, errHandshakeTooLarge
	}
	return h.Conn.Read(b)
}
