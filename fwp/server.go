package fwp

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

// Limits of the port.
const (
	maxConns            = 4096 // that have sent their HELLO
	acceptRetryDelay    = 50 * time.Millisecond
	tlsHandshakeTimeout = 2 * time.Second  // a client that speaks TLS says so
	helloTimeout        = 5 * time.Second  // it says who it is
	lineTimeout         = 15 * time.Second // a line arrives that has begun, or an answer is taken
)

const tooManyConnsText = "this master has reached its connection limit: close some, or use another master"

var errPlaintext = clientError("this master requires TLS: use a URL that begins with tcp+tls://, or pass tlsOptions to the library for Node.js")

// Config is what the port needs.
type Config struct {
	// Node is the master. API is its HTTP API, which sends requests on to the leader.
	Node *cluster.Node
	API  http.Handler
	// Callers tells who makes a call, as the master's other ports do.
	Callers *auth.Authenticator
	// Name and Version of the master.
	Name, Version string
	// Passwords returns what clients can prove by the hash in their HELLO. With a Gate each is a token,
	// whose permissions they get. Without one there are no permissions. If it is nil, nobody is asked.
	Passwords func() []string
	// MaxPayload is the size limit of a job in bytes, as the API has it.
	MaxPayload int
	// Silence is how long a process that has disconnected keeps its jobs. The default is 75 seconds.
	Silence time.Duration
	// Negotiator makes the port speak TLS; nil: plain text.
	Negotiator *trust.Negotiator
	// Owner is the only user, besides root, whose programs are answered; nil: all are.
	Owner  *localuser.Owner
	Logger *slog.Logger
}

// Server answers on one master's port.
type Server struct {
	cfg         Config
	ctx         context.Context // of connections
	cancelConns context.CancelFunc
	pollCtx     context.Context // of polls, which give back what no client takes any more
	cancelPolls context.CancelFunc
	wg          sync.WaitGroup
	startTime   time.Time
	callIDs     callpool.Pool
	recent      recentAttempts

	connCount, commandCount atomic.Int64
	observedIndex           atomic.Uint64 // the highest index of the log that an answer has shown
	bufferedBytes           atomic.Int64  // bytes of lines that are read or carried out

	mu        sync.Mutex
	closed    bool
	listener  net.Listener
	conns     map[net.Conn]struct{}
	processes map[processKey]*workerProcess
}

// NewServer returns a server; Serve starts it.
func NewServer(cfg Config) *Server {
	cfg.Silence, cfg.MaxPayload = cmp.Or(cfg.Silence, defaultSilence), cmp.Or(cfg.MaxPayload, fsm.MaxPayload)
	s := &Server{cfg: cfg, startTime: time.Now(), conns: map[net.Conn]struct{}{}, processes: map[processKey]*workerProcess{}}
	s.ctx, s.cancelConns = context.WithCancel(context.Background())
	s.pollCtx, s.cancelPolls = context.WithCancel(context.Background())
	return s
}

// Serve answers on l until Stop or Close.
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
		default: // file descriptors or memory have run out, and clients wait in the listener's backlog
			if time.Since(lastWarning) > time.Minute {
				lastWarning = time.Now()
				s.cfg.Logger.Warn("cannot accept Faktory connections at present", "err", err)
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
	// Connections above maxConns are told why. With a gate, its budget bounds the unauthenticated ones.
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

// serveConn lets a connection in, and answers its commands.
func (s *Server) serveConn(raw net.Conn) {
	c, err := s.secureConn(raw)
	if c != nil {
		defer c.Close() // the gate forgets the connection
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

// secureConn finds out who has made a connection. Where there is a cluster key, that takes TLS: clients
// of plain text wait for a greeting, and are told. The caller closes a connection that is returned,
// also with an error.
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

// Stop closes the listener and every connection. Jobs that no client has taken are given back until ctx
// is done.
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

// Close closes the listener and every connection at once.
func (s *Server) Close() {
	s.cancelPolls()
	s.Stop(context.Background())
}
