package trust

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/taskraft/taskraft/internal/security/preauth"
)

// tlsHandshakeByte is the first byte of every TLS connection. Plaintext connections start with T on
// the Raft port, with P for gRPC, and with some letter for HTTP.
const tlsHandshakeByte = 0x16

// errPlaintext rejects a plaintext connection.
var errPlaintext = errors.New("plaintext connection, but this cluster requires TLS")

// Conn is a TLS or plaintext connection to or from one of a master's services, together with the
// peer's identity.
type Conn struct {
	net.Conn // the TLS connection, or the raw one
	raw      net.Conn
	// preauthConn is raw with its concrete type, which counts it against the memory budget for
	// unauthenticated clients. It is set only on connections from Negotiator.Accept.
	preauthConn *preauth.Conn
	batcher     *batchingConn // the layer below TLS; nil for plaintext
	// negotiator is the Negotiator that tracks this connection, in order to close it when the
	// cluster starts or stops allowing plaintext. It is nil if the peer authenticated in the
	// handshake.
	negotiator *Negotiator
	// creds points to the Credentials that track this connection, in order to close it when the key
	// that verified the peer is removed. It is nil if no key verified the peer.
	creds            *Credentials
	service          Service
	peer             Identity
	tlsAuthenticated bool
	plaintextRefused bool
	outdated         bool // the token has been replaced since the handshake; guarded by creds.mu
}

// IsTLSAuthenticated reports whether the peer proved in the TLS handshake that it has the cluster
// key, or a certificate or token that the cluster accepts. It is false for plaintext.
func (c *Conn) IsTLSAuthenticated() bool { return c.tlsAuthenticated }

// Identity returns the identity that the peer has proved. If the peer has presented a token, that
// token may still be unknown to the cluster.
func (c *Conn) Identity() Identity { return c.peer }

// Refused reports whether the peer uses plaintext although that is not allowed. Such a connection
// is accepted only so that the application protocol can send it an error.
func (c *Conn) Refused() bool { return c.plaintextRefused }

// TLS returns the state of the TLS connection, or nil for plaintext.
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

// Close closes the socket immediately, because TLS could block for five seconds to send its close
// notification.
func (c *Conn) Close() error {
	if c.negotiator != nil {
		c.negotiator.untrackUnauthenticated(c)
	}
	if c.creds != nil {
		c.creds.untrackConn(c)
	}
	return c.raw.Close()
}

// Accept detects from the first byte whether an accepted connection uses TLS, and if so performs
// the handshake. If plaintext is not allowed, Accept fails for the Raft service, and for other
// services returns a connection for which Refused is true. The caller must close raw after an
// error.
//
// The connection counts against the budget until it is marked as authenticated.
func (n *Negotiator) Accept(service Service, raw net.Conn) (*Conn, error) {
	return n.AcceptPaced(service, raw, nil)
}

// AcceptPaced is like Accept, for a port that limits the rate of its handshakes. It calls awaitTurn
// only after the first byte, so a silent connection delays no other.
func (n *Negotiator) AcceptPaced(service Service, raw net.Conn, awaitTurn func() error) (*Conn, error) {
	return n.acceptAdmitted(service, n.budget.Admit(raw), awaitTurn)
}

// acceptAdmitted is like AcceptPaced, for a connection that already counts against the memory
// budget for unauthenticated clients.
func (n *Negotiator) acceptAdmitted(service Service, raw *preauth.Conn, awaitTurn func() error) (*Conn, error) {
	c, err := n.negotiate(service, raw, awaitTurn)
	if err != nil {
		raw.LeaveBudget()
		return nil, err
	}
	c.preauthConn = raw
	if state := c.TLS(); state != nil && state.NegotiatedProtocol == string(relayProtocol) {
		return n.acceptRelayed(service, c)
	}
	if c.batcher != nil {
		c.tlsAuthenticated = n.recognizes(c.peer)
		if !c.tlsAuthenticated {
			c.negotiator = n
			n.trackUnauthenticated(c)
		}
	}
	// A cluster that allows plaintext trusts every client, so none of its connections counts
	// against the memory budget for unauthenticated clients.
	if c.tlsAuthenticated || n.AllowsPlaintext() {
		c.MarkAuthenticated()
	}
	return c, nil
}

// negotiate reads the first bytes, and performs the TLS handshake if they start one. It records why
// a connection is unusable.
func (n *Negotiator) negotiate(service Service, raw *preauth.Conn, awaitTurn func() error) (*Conn, error) {
	first := make([]byte, peekBytes)
	count, err := io.ReadAtLeast(raw, first, 1)
	if service == Faktory && errors.Is(err, os.ErrDeadlineExceeded) { // a plaintext client waits for the greeting
		n.failures.record(service, raw, causePlaintext, nil)
	}
	if err != nil {
		return nil, err
	}
	first = first[:count]
	if awaitTurn != nil {
		if err := awaitTurn(); err != nil {
			return nil, err
		}
	}
	raw.BeginProtocol()
	peeked := &peekedConn{Conn: raw, peeked: first}
	if first[0] == tlsHandshakeByte {
		limit := &handshakeLimit{Conn: peeked, preauthConn: raw}
		defer func() { limit.preauthConn = nil }()
		batcher := &batchingConn{Conn: limit}
		batcher.unbuffered.Store(true)
		c, err := n.serverHandshake(service, service == Raft, raw, batcher)
		if err != nil {
			n.failures.record(service, raw, classifyHandshakeError(err), err)
		}
		return c, err
	}
	c := &Conn{Conn: peeked, raw: raw, negotiator: n, service: service}
	if !n.admitPlaintext(c, false) {
		if service == Raft {
			n.untrackUnauthenticated(c)
			return nil, errPlaintext
		}
		c.plaintextRefused = true
	}
	switch {
	case isProxyHeader(first):
		n.failures.record(service, raw, causeProxyHeader, nil)
	case c.plaintextRefused:
		n.failures.record(service, raw, causePlaintext, nil)
	}
	return c, nil
}

// AcceptMaster performs the handshake of an incoming connection at a push worker, which accepts
// only masters. The caller must close raw after an error.
func (cr *Credentials) AcceptMaster(raw net.Conn) (*Conn, error) {
	c, err := cr.serverHandshake(GRPC, true, raw, &batchingConn{Conn: raw})
	if err == nil {
		c.tlsAuthenticated = true
	}
	return c, err
}

// serverHandshake performs the server's side of the TLS handshake on batcher, which wraps raw.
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

// peekedConn replays the bytes that were read to detect TLS.
type peekedConn struct {
	net.Conn
	peeked []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.peeked) == 0 || len(b) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.peeked)
	c.peeked = c.peeked[n:]
	return n, nil
}

// Listen wraps l so that each connection does the work of Accept on its first Read or Write. A slow
// client therefore cannot block the accept loop. The client must send first.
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
	return &LazyConn{Conn: admitted, preauthConn: admitted, negotiator: l.negotiator, service: l.service}, nil
}

// LazyConn is a connection from [Negotiator.Listen], which negotiates TLS or plaintext on first
// use.
type LazyConn struct {
	net.Conn                  // the raw connection
	preauthConn *preauth.Conn // the embedded connection, with its concrete type
	negotiator  *Negotiator
	service     Service

	once   sync.Once
	mu     sync.Mutex
	conn   *Conn // nil before the first use, and after a failed handshake
	err    error
	closed bool
}

func (l *LazyConn) negotiate() {
	c, err := l.negotiator.acceptAdmitted(l.service, l.preauthConn, nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conn, l.err = c, err
	if l.closed && c != nil {
		c.Close()
	}
}

// State returns the negotiated connection, or nil if the handshake has not succeeded yet.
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

// SetDeadline implements net.Conn. TLS uses the deadlines of the underlying socket.
func (l *LazyConn) SetDeadline(t time.Time) error { return l.Conn.SetDeadline(t) }
