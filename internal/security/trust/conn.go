package trust

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/security/preauth"
)

// tlsRecord is the first byte of every connection of TLS. Those of ours begin with T on the
// Raft port and with P for gRPC, and HTTP begins with a letter.
const tlsRecord = 0x16

// errPlain ends a connection in plain text.
var errPlain = errors.New("plaintext connection, but this cluster requires TLS")

// Conn is a connection of one of a master's services.
type Conn struct {
	net.Conn // the TLS connection, or the raw one
	raw      net.Conn
	admitted *preauth.Conn // raw, if Negotiator.Accept has returned the connection
	records  *gathered     // below TLS; nil: plain text
	gate     *Negotiator   // that knows of it, as a change of the lock ends it; nil: it has proved itself
	party    *Credentials  // that knows of it, as it ends with a key; nil: no key vouches for it
	service  Service
	who      Identity
	proved   bool
	refused  bool
	outdated bool // the party has another token by now; guarded by party.mu
}

// IsTLSAuthenticated reports whether the other side has proved to have the cluster key or a token that the
// cluster knows, which is never so in plain text.
func (c *Conn) IsTLSAuthenticated() bool { return c.proved }

// Identity returns who the other side has proved to be; a Holder's token may be unknown.
func (c *Conn) Identity() Identity { return c.who }

// Refused reports whether the other side speaks plain text where it may not. It was let in to
// be told, in its own language.
func (c *Conn) Refused() bool { return c.refused }

// TLS returns the state of a connection with TLS, nil without.
func (c *Conn) TLS() *tls.ConnectionState {
	t, ok := c.Conn.(*tls.Conn)
	if !ok {
		return nil
	}
	s := t.ConnectionState()
	return &s
}

// Write implements net.Conn.
func (c *Conn) Write(b []byte) (int, error) {
	if c.records == nil || len(b) <= maxRecord || c.records.unbuffered.Load() {
		return c.Conn.Write(b)
	}
	return c.records.together(c.Conn.Write, b)
}

// Close closes the socket at once: TLS could wait five seconds to say goodbye.
func (c *Conn) Close() error {
	if c.gate != nil {
		c.gate.forget(c)
	}
	if c.party != nil {
		c.party.forget(c)
	}
	return c.raw.Close()
}

// Accept finds out by the first byte whether an accepted connection speaks TLS, and carries
// out its handshake. Where plain text is not allowed, gRPC and HTTP let a connection in that
// is Refused; others end. The caller closes raw after an error.
//
// The connection counts against the gate's budget until it is marked as authenticated.
func (g *Negotiator) Accept(of Service, raw net.Conn) (*Conn, error) {
	return g.AcceptPaced(of, raw, nil)
}

// AcceptPaced is Accept for a port that paces its handshakes. It calls awaitTurn after the first byte,
// so a silent connection takes nobody's turn.
func (g *Negotiator) AcceptPaced(of Service, raw net.Conn, awaitTurn func() error) (*Conn, error) {
	return g.acceptAdmitted(of, g.budget.Admit(raw), awaitTurn)
}

// acceptAdmitted is AcceptPaced for a connection that already counts against the budget.
func (g *Negotiator) acceptAdmitted(of Service, raw *preauth.Conn, awaitTurn func() error) (*Conn, error) {
	c, err := g.negotiate(of, raw, awaitTurn)
	if err != nil {
		raw.LeaveBudget()
		return nil, err
	}
	c.admitted = raw
	if state := c.TLS(); state != nil && slices.Contains(relayProtocols(), state.NegotiatedProtocol) {
		return g.acceptRelayed(of, c)
	}
	if c.records != nil {
		c.proved = g.knows(c.who)
		if !c.proved {
			c.gate = g
			g.remember(c)
		}
	}
	if c.proved || g.AllowsPlaintext() { // a cluster that is not locked trusts every client
		c.MarkAuthenticated()
	}
	return c, nil
}

// negotiate reads the first byte, and carries out the TLS handshake if that byte begins one.
func (g *Negotiator) negotiate(of Service, raw *preauth.Conn, awaitTurn func() error) (*Conn, error) {
	first := make([]byte, 1)
	if _, err := raw.Read(first); err != nil {
		return nil, err
	}
	if awaitTurn != nil {
		if err := awaitTurn(); err != nil {
			return nil, err
		}
	}
	raw.BeginProtocol()
	seen := &replayed{Conn: raw, first: first}
	if first[0] == tlsRecord {
		limit := &handshakeLimit{Conn: seen, admitted: raw}
		defer func() { limit.admitted = nil }()
		records := &gathered{Conn: limit}
		records.unbuffered.Store(true)
		return g.accept(of, of == Raft, raw, records)
	}
	c := &Conn{Conn: seen, raw: raw, gate: g, service: of}
	if !g.admit(c, false) {
		if of == Raft {
			g.forget(c)
			return nil, errPlain
		}
		c.refused = true
	}
	return c, nil
}

// AcceptMaster carries out the handshake of a connection to a push worker, whom nobody calls but
// masters. The caller closes raw after an error.
func (p *Credentials) AcceptMaster(raw net.Conn) (*Conn, error) {
	c, err := p.accept(GRPC, true, raw, &gathered{Conn: raw})
	if err == nil {
		c.proved = true
	}
	return c, err
}

// accept carries out the handshake of a connection that reads from records.
func (p *Credentials) accept(of Service, mastersOnly bool, raw net.Conn, records *gathered) (*Conn, error) {
	c := &Conn{raw: raw, records: records, service: of}
	t := tls.Server(c.records, p.server(of, mastersOnly, &c.who))
	ctx, cancel := context.WithTimeout(context.Background(), handshakeWithin)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil {
		p.suspect()
		return nil, err
	}
	c.Conn = t
	if c.who.Role == "" {
		return c, nil
	}
	return c, p.keep(c)
}

// replayed gives back the byte that was looked at.
type replayed struct {
	net.Conn
	first []byte
}

func (r *replayed) Read(b []byte) (int, error) {
	if len(r.first) == 0 || len(b) == 0 {
		return r.Conn.Read(b)
	}
	n := copy(b, r.first)
	r.first = r.first[n:]
	return n, nil
}

// Listen returns a listener whose connections find out with their first Read what Accept
// does: until then whoever accepts them is not held up. They have to be read first.
func (g *Negotiator) Listen(of Service, l net.Listener) net.Listener {
	if g == nil {
		return l
	}
	return &listener{l, g, of}
}

type listener struct {
	net.Listener
	gate *Negotiator
	of   Service
}

func (l *listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	admitted := l.gate.budget.Admit(raw)
	return &LazyConn{Conn: admitted, admitted: admitted, gate: l.gate, of: l.of}, nil
}

// LazyConn is a connection of Negotiator.Listen.
type LazyConn struct {
	net.Conn               // raw
	admitted *preauth.Conn // raw too
	gate     *Negotiator
	of       Service

	once   sync.Once
	mu     sync.Mutex
	c      *Conn // nil before the first Read, and after a handshake that failed
	err    error
	closed bool
}

func (a *LazyConn) greet() {
	c, err := a.gate.acceptAdmitted(a.of, a.admitted, nil)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.c, a.err = c, err
	if a.closed && c != nil {
		c.Close()
	}
}

// State returns the connection once the handshake is over, nil before.
func (a *LazyConn) State() *Conn {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.c
}

// Read implements net.Conn.
func (a *LazyConn) Read(b []byte) (int, error) {
	a.once.Do(a.greet)
	if a.err != nil {
		return 0, a.err
	}
	return a.c.Read(b)
}

// Write implements net.Conn.
func (a *LazyConn) Write(b []byte) (int, error) {
	a.once.Do(a.greet)
	if a.err != nil {
		return 0, a.err
	}
	return a.c.Write(b)
}

// Close implements net.Conn.
func (a *LazyConn) Close() error {
	a.mu.Lock()
	a.closed = true
	c := a.c
	a.mu.Unlock()
	if c != nil {
		return c.Close()
	}
	return a.Conn.Close()
}

// SetDeadline implements net.Conn. The deadlines of TLS are those of the socket.
func (a *LazyConn) SetDeadline(t time.Time) error { return a.Conn.SetDeadline(t) }
