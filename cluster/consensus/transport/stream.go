package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// streamLayer implements raft.StreamLayer. It dials through the port, and accepts the raft
// connections that the port has admitted.
type streamLayer struct {
	port      *Port
	addr      net.Addr
	conns     chan net.Conn
	done      chan struct{}
	closeOnce sync.Once
}

// newStreamLayer returns the stream layer of a port. The caller holds p.mu.
func newStreamLayer(p *Port) *streamLayer {
	return &streamLayer{port: p, addr: textAddr(p.cfg.Advertise), conns: make(chan net.Conn), done: make(chan struct{})}
}

// deliver hands an admitted connection to Accept and reports whether it was taken.
func (s *streamLayer) deliver(c net.Conn) bool {
	select {
	case s.conns <- c:
		select {
		// The stream layer was closed in the meantime, and its Close may have missed this
		// connection. Return false, so that the caller closes it.
		case <-s.done:
			return false
		default:
			return true
		}
	case <-s.done:
		return false
	}
}

// Accept returns the next admitted connection. It keeps blocking while the port is isolated,
// because Raft would log an error in a loop if it failed.
func (s *streamLayer) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close unblocks Accept, and closes the raft connections of both directions.
func (s *streamLayer) Close() error {
	s.closeOnce.Do(func() {
		close(s.done)
		s.port.closeConns(func(c *conn) bool { return c.kind == KindRaft })
	})
	return nil
}

func (s *streamLayer) Addr() net.Addr { return s.addr }

// Dial connects to id@host:port, using a spare connection if there is one.
func (s *streamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	id, addr := SplitAddr(address)
	if id == "" {
		return nil, errors.New("raft dialled an address without a server id")
	}
	to := Peer{ID: id, Addr: addr}
	if c := s.port.takeSpareConn(to); c != nil {
		return c, nil
	}
	ctx, cancel := context.WithTimeout(s.port.ctx, timeout)
	defer cancel()
	c, _, err := s.port.dial(ctx, KindRaft, to)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// textAddr is the advertised address as net.Addr.
type textAddr string

func (textAddr) Network() string  { return "tcp" }
func (a textAddr) String() string { return string(a) }
