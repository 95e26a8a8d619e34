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

// IsAnonymous reports whether a connection from [Negotiator.Accept] counts against the memory
// budget for unauthenticated clients.
func (c *Conn) IsAnonymous() bool { return c.preauthConn.IsAnonymous() }

// MarkAuthenticated stops counting a connection from [Negotiator.Accept] against the memory budget
// for unauthenticated clients. Accept calls it for a valid client certificate. For any other
// credential, the application protocol must call it.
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

// MarkAnonymous counts a connection from [Negotiator.Accept] against the memory budget for
// unauthenticated clients again, because it carries a request without a credential. headBytes is
// how much of that request has been read. The connection may then be evicted, so it must carry no
// other request.
func (c *Conn) MarkAnonymous(headBytes int) {
	c.preauthConn.ReenterBudget(headBytes)
	if c.batcher != nil {
		c.batcher.unbuffered.Store(true)
	}
}

// Charge adds bytes to the memory that the connection counts against the budget for unauthenticated
// clients. It does nothing once the client has authenticated.
func (c *Conn) Charge(bytes int) { c.preauthConn.Grow(bytes) }

// OnEvict sets a function that is called if the connection is closed because the memory budget for
// unauthenticated clients is full.
func (l *LazyConn) OnEvict(stop func()) { l.preauthConn.OnEvict(stop) }

type anonymousKey struct{}

// WithAnonymous returns a context that marks a request as having no credential, and records c as
// its connection. No other request may be in progress on c.
func WithAnonymous(ctx context.Context, c *Conn) context.Context {
	return context.WithValue(ctx, anonymousKey{}, c)
}

// AnonymousConn returns the connection that was passed to WithAnonymous, or nil if there is none.
func AnonymousConn(ctx context.Context) *Conn {
	c, _ := ctx.Value(anonymousKey{}).(*Conn)
	return c
}

var errHandshakeTooLarge = errors.New("the TLS handshake is too large")

// handshakeLimit fails a TLS handshake once it has read preauth.MaxInputBytes, which is all the
// input that the memory budget for unauthenticated clients accounts for. crypto/tls alone would
// accept 256 KiB of certificates, and keep them for the life of the connection.
type handshakeLimit struct {
	net.Conn
	preauthConn *preauth.Conn // counts the bytes read; set to nil after the handshake, which lifts the limit
}

// Read implements net.Conn.
func (h *handshakeLimit) Read(b []byte) (int, error) {
	if h.preauthConn != nil && h.preauthConn.InputBytes() >= preauth.MaxInputBytes {
		return 0, errHandshakeTooLarge
	}
	return h.Conn.Read(b)
}
