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

// tlsHandshakeByte is the first byte of every connection of TLS. Those of ours begin with T on the
// Raft port and with P for gRPC, and HTTP begins with a letter.
const tlsHandshakeByte = 0x16

// errPlaintext ends a connection in plain text.
var errPlaintext = errors.New("plaintext connection, but this cluster requires TLS")

// Conn is a connection of one of a master's services.
type Conn struct {
	net.Conn         // the TLS connection, or the raw one
	raw              net.Conn
	admitted         *preauth.Conn // raw, if Negotiator.Accept has returned the connection
	batcher          *batchingConn // below TLS; nil: plain text
	negotiator       *Negotiator   // that knows of it, as a change of the lock ends it; nil: it has proved itself
	creds            *Credentials  // that knows of it, as it ends with a key; nil: no key vouches for it
	service          Service
	peer             Identity
	tlsAuthenticated bool
	refused          bool
	outdated         bool // the party has another token by now; guarded by party.mu
}

// IsTLSAuthenticated reports whether the other side has proved to have the cluster key or a token that the
// cluster knows, which is never so in plain text.
func (c *Conn) IsTLSAuthenticated() bool { return c.tlsAuthenticated }

// Identity returns who the other side has proved to be; a Holder's token may be unknown.
func (c *Conn) Identity() Identity { return c.peer }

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
	if c.batcher == nil || len(b) <= maxRecordBytes || c.batcher.unbuffered.Load() {
		return c.Conn.Write(b)
	}
	return c.batcher.writeBatched(c.Conn.Write, b)
}

// Close closes the socket at once: TLS could wait five seconds to say goodbye.
func (c *Conn) Close() error {
	if c.negotiator != nil {
		c.negotiator.untrackUnauthenticated(c)
	}
	if c.creds != nil {
		c.creds.untrackConn(c)
	}
	return c.raw.Close()
}

// Accept finds out by the first byte whether an accepted connection speaks TLS, and carries
// out its handshake. Where plain text is not allowed, gRPC and HTTP let a connection in that
// is Refused; others end. The caller closes raw after an error.
//
// The connection counts against the gate's budget until it is marked as authenticated.
func (n *Negotiator) Accept(service Service, raw net.Conn) (*Conn, error) {
	return n.AcceptPaced(service, raw, nil)
}

// AcceptPaced is Accept for a port that paces its handshakes. It calls awaitTurn after the first byte,
// so a silent connection takes nobody's turn.
func (n *Negotiator) AcceptPaced(service Service, raw net.Conn, awaitTurn func() error) (*Conn, error) {
	return n.acceptAdmitted(service, n.budget.Admit(raw), awaitTurn)
}

// acceptAdmitted is AcceptPaced for a connection that already counts against the budget.
func (n *Negotiator) acceptAdmitted(service Service, raw *preauth.Conn, awaitTurn func() error) (*Conn, error) {
	c, err := n.negotiate(service, raw, awaitTurn)
	if err != nil {
		raw.LeaveBudget()
		return nil, err
	}
	c.admitted = raw
	if state := c.TLS(); state != nil && slices.Contains(relayProtocols(), state.NegotiatedProtocol) {
		return n.acceptRelayed(service, c)
	}
	if c.batcher != nil {
		c.tlsAuthenticated = n.recognizes(c.peer)
		if !c.tlsAuthenticated {
			c.negotiator = n
			n.trackUnauthenticated(c)
		}
	}
	if c.tlsAuthenticated || n.AllowsPlaintext() { // a cluster that is not locked trusts every client
		c.MarkAuthenticated()
	}
	return c, nil
}

// negotiate reads the first byte, and carries out the TLS handshake if that byte begins one.
func (n *Negotiator) negotiate(service Service, raw *preauth.Conn, awaitTurn func() error) (*Conn, error) {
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
	peeked := &peekedConn{Conn: raw, first: first}
	if first[0] == tlsHandshakeByte {
		limit := &handshakeLimit{Conn: peeked, admitted: raw}
		defer func() { limit.admitted = nil }()
		batcher := &batchingConn{Conn: limit}
		batcher.unbuffered.Store(true)
		return n.serverHandshake(service, service == Raft, raw, batcher)
	}
	c := &Conn{Conn: peeked, raw: raw, negotiator: n, service: service}
	if !n.admitPlaintext(c, false) {
		if service == Raft {
			n.untrackUnauthenticated(c)
			return nil, errPlaintext
		}
		c.refused = true
	}
	return c, nil
}

// AcceptMaster carries out the handshake of a connection to a push worker, whom nobody calls but
// masters. The caller closes raw after an error.
func (cr *Credentials) AcceptMaster(raw net.Conn) (*Conn, error) {
	c, err := cr.serverHandshake(GRPC, true, raw, &batchingConn{Conn: raw})
	if err == nil {
		c.tlsAuthenticated = true
	}
	return c, err
}

// serverHandshake carries out the handshake of a connection that reads from records.
func (cr *Credentials) serverHandshake(service Service, mastersOnly bool, raw net.Conn, batcher *batchingConn) (*Conn, error) {
	c := &Conn{raw: raw, batcher: batcher, service: service}
	t := tls.Server(c.batcher, cr.serverConfig(service, mastersOnly, &c.peer))
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	if err := t.HandshakeContext(ctx); err != nil {
		cr.requestReload()
		return nil, err
	}
	c.Conn = t
	if c.peer.Role == "" {
		return c, nil
	}
	return c, cr.trackConn(c)
}

// peekedConn gives back the byte that was looked at.
type peekedConn struct {
	net.Conn
	first []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.first) == 0 || len(b) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.first)
	c.first = c.first[n:]
	return n, nil
}

// Listen returns a listener whose connections find out with their first Read what Accept
// does: until then whoever accepts them is not held up. They have to be read first.
func (n *Negotiator) Listen(service Service, l net.Listener) net.Listener {
	if n == nil {
		return l
	}
	return &listener{l, n, service}
}

type listener struct {
	net.Listener
	negotiator *Negotiator
	service    Service
}

func (l *listener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	admitted := l.negotiator.budget.Admit(raw)
	return &LazyConn{Conn: admitted, admitted: admitted, negotiator: l.negotiator, service: l.service}, nil
}

// LazyConn is a connection of Negotiator.Listen.
type LazyConn struct {
	net.Conn                 // raw
	admitted   *preauth.Conn // raw too
	negotiator *Negotiator
	service    Service

	once   sync.Once
	mu     sync.Mutex
	conn   *Conn // nil before the first Read, and after a handshake that failed
	err    error
	closed bool
}

func (l *LazyConn) negotiate() {
	c, err := l.negotiator.acceptAdmitted(l.service, l.admitted, nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conn, l.err = c, err
	if l.closed && c != nil {
		c.Close()
	}
}

// State returns the connection once the handshake is over, nil before.
func (l *LazyConn) State() *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn
}

// Read implements net.Conn.
func (l *LazyConn) Read(b []byte) (int, error) {
	l.once.Do(l.negotiate)
	if l.err != nil {
		return 0, l.err
	}
	return l.conn.Read(b)
}

// Write implements net.Conn.
func (l *LazyConn) Write(b []byte) (int, error) {
	l.once.Do(l.negotiate)
	if l.err != nil {
		return 0, l.err
	}
	return l.conn.Write(b)
}

// Close implements net.Conn.
func (l *LazyConn) Close() error {
	l.mu.Lock()
	l.closed = true
	c := l.conn
	l.mu.Unlock()
	if c != nil {
		return c.Close()
	}
	return l.Conn.Close()
}

// SetDeadline implements net.Conn. The deadlines of TLS are those of the socket.
func (l *LazyConn) SetDeadline(t time.Time) error { return l.Conn.SetDeadline(t) }
