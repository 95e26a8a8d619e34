package faktory

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/calls/callpool"
	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
)

// Limits and timeouts of connections.
const (
	// maxConns limits the connections that have completed the HELLO handshake.
	maxConns            = 4096
	acceptRetryDelay    = 50 * time.Millisecond
	tlsHandshakeTimeout = 2 * time.Second  // for a client to complete the TLS handshake
	helloTimeout        = 5 * time.Second  // for a client to send HELLO
	lineTimeout         = 15 * time.Second // to read the rest of a line, or to write a reply
)

const tooManyConnsText = "this master has reached its connection limit: close some, or use another master"

var errPlaintext = clientError("this master requires TLS: use a URL that begins with tcp+tls://, or pass tlsOptions to the library for Node.js")

// Config configures a Server.
type Config struct {
	// Node is the local master. API is its HTTP API, which forwards requests to the leader.
	Node *cluster.Node
	API  http.Handler
	// Callers authenticates and authorizes clients. The master's other ports use it too.
	Callers *auth.Authenticator
	// Name and Version are the master's name and version.
	Name, Version string
	// Passwords returns the passwords that a client may authenticate with in HELLO. With a
	// Negotiator, each password is a token, and the client gets its permissions. Without a
	// Negotiator, permissions are not checked. If Passwords is nil, no password is required.
	Passwords func() []string
	// MaxPayload is the size limit of a job in bytes. It should equal the API's limit.
	MaxPayload int
	// Silence is how long a disconnected process keeps its jobs. The default is 75 seconds.
	Silence time.Duration
	// Negotiator enables TLS on the port. If it is nil, the port uses plaintext.
	Negotiator *trust.Negotiator
	// Owner is the only local user, besides root, who may connect. If it is nil, every user may.
	Owner  *localuser.Owner
	Logger *slog.Logger
}

// Server serves the Faktory protocol on one master.
type Server struct {
	cfg         Config
	ctx         context.Context // the parent context of connections
	cancelConns context.CancelFunc
	// pollCtx is the parent context of the polls for jobs. It is cancelled later than ctx, so that
	// a shutdown can still return undelivered jobs to their queues.
	pollCtx     context.Context
	cancelPolls context.CancelFunc
	wg          sync.WaitGroup
	startTime   time.Time
	callIDs     callpool.Pool
	recent      recentAttempts

	connCount, commandCount atomic.Int64
	observedIndex           atomic.Uint64 // the highest log index in any API response
	bufferedBytes           atomic.Int64  // the size of the lines being read or executed

	mu        sync.Mutex
	closed    bool
	listener  net.Listener
	conns     map[net.Conn]struct{}
	processes map[processKey]*workerProcess
}

// NewServer returns a server. Call Serve to start it.
func NewServer(cfg Config) *Server {
	cfg.Silence = cmp.Or(cfg.Silence, defaultSilence)
	cfg.MaxPayload = cmp.Or(cfg.MaxPayload, fsm.MaxPayload)
	s := &Server{cfg: cfg, startTime: time.Now(), conns: map[net.Conn]struct{}{}, processes: map[processKey]*workerProcess{}}
	s.ctx, s.cancelConns = context.WithCancel(context.Background())
	s.pollCtx, s.cancelPolls = context.WithCancel(context.Background())
	return s
}

// Serve accepts connections on l until Stop or Close is called.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	s.listener = l
	closed := s.closed
	if !closed {
		s.wg.Go(s.heartbeatLoop)
	}
	s.mu.Unlock()
	if closed {
		return l.Close()
	}
	var lastWarning time.Time
	for {
		raw, err := l.Accept()
		switch {
		case err == nil:
		case s.ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return err
		default: // out of file descriptors or memory; clients wait in the listener's backlog
			if time.Since(lastWarning) > time.Minute {
				lastWarning = time.Now()
				s.cfg.Logger.Warn("failed to accept Faktory connection; retrying", "err", err)
			}
			select {
			case <-time.After(acceptRetryDelay):
			case <-s.ctx.Done():
			}
			continue
		}
		if !s.trackConn(raw) {
			raw.Close()
			continue
		}
		s.wg.Go(func() {
			defer s.closeConn(raw)
			s.serveConn(raw)
		})
	}
}

func (s *Server) trackConn(c net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Accept up to twice maxConns connections, so that the excess ones get an error reply. With
	// TLS, this limit does not apply, because the Negotiator has its own limit on unauthenticated
	// connections.
	if s.closed || (s.cfg.Negotiator == nil && len(s.conns) >= 2*maxConns) {
		return false
	}
	s.conns[c] = struct{}{}
	return true
}

func (s *Server) closeConn(c net.Conn) {
	c.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// serveConn authenticates a connection, and then executes its commands.
func (s *Server) serveConn(raw net.Conn) {
	c, err := s.secureConn(raw)
	if c != nil {
		defer c.Close() // also makes the Negotiator forget the connection
	}
	if err != nil {
		if text := clientErrorText(err); text != "" {
			_ = raw.SetDeadline(time.Now().Add(tlsHandshakeTimeout))
			_, _ = raw.Write(errorReply(text))
		}
		return
	}
	conn := newConn(s, c)
	if s.connCount.Load() >= maxConns {
		conn.writeReply(errorReply(tooManyConnsText))
		return
	}
	if !conn.handshake() {
		return
	}
	if secured, ok := c.(*trust.Conn); ok {
		secured.MarkAuthenticated()
	}
	defer s.connCount.Add(-1)
	if s.connCount.Add(1) > maxConns {
		conn.writeReply(errorReply(tooManyConnsText))
		return
	}
	conn.serve(s.ctx)
}

// secureConn checks the peer at the transport level. Without a cluster key it checks the local
// user. With a key it requires TLS. A plaintext client waits for the greeting, so the handshake
// times out and secureConn returns errPlaintext. The caller must close a non-nil connection, even
// if there is an error.
func (s *Server) secureConn(raw net.Conn) (net.Conn, error) {
	if s.cfg.Negotiator == nil {
		own, err := s.cfg.Owner.Owns(raw)
		if err == nil && !own {
			err = clientError(s.cfg.Owner.RejectionText())
		}
		return raw, err
	}
	if err := raw.SetDeadline(time.Now().Add(tlsHandshakeTimeout)); err != nil {
		return nil, err
	}
	c, err := s.cfg.Negotiator.Accept(trust.Faktory, raw)
	if ne, ok := errors.AsType[net.Error](err); ok && ne.Timeout() {
		return nil, errPlaintext
	}
	if err != nil {
		return nil, err
	}
	if c.TLS() == nil {
		return c, errPlaintext
	}
	return c, c.SetDeadline(time.Time{})
}

// Stop closes the listener and every connection. It then waits for undelivered jobs to be released,
// until ctx is done.
func (s *Server) Stop(ctx context.Context) {
	s.cancelConns()
	s.mu.Lock()
	s.closed = true
	if s.listener != nil {
		_ = s.listener.Close() // it may be closed already
	}
	for c := range s.conns {
		c.Close()
	}
	s.mu.Unlock()
	defer context.AfterFunc(ctx, s.cancelPolls)()
	s.wg.Wait()
}

// Close closes the listener and every connection, without releasing undelivered jobs.
func (s *Server) Close() {
	s.cancelPolls()
	s.Stop(context.Background())
}
