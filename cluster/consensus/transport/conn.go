package transport

import (
	"net"
)

// conn is a connection that the port tracks, so that Isolate and Close can close it. The fields
// kind, peer and arrivals are set under Port.mu when the handshake completes.
type conn struct {
	net.Conn
	port    *Port
	inbound bool
	kind    Kind   // 0 during the handshake
	peer    Caller // the process at the other end
	// arrivals records when bytes last arrived from the peer. It is nil unless this is an inbound
	// raft connection.
	arrivals *arrivalClock
}

// Close closes the connection, and removes it from the port.
func (c *conn) Close() error {
	c.port.mu.Lock()
	delete(c.port.conns, c)
	c.port.mu.Unlock()
	return c.Conn.Close()
}

// track registers a connection with the port. If the port is isolated or closed, it closes the
// connection instead, so that none escapes Isolate or Close.
func (p *Port) track(nc net.Conn, inbound bool) (*conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.checkOpen(); err != nil {
		nc.Close()
		return nil, err
	}
	c := &conn{Conn: nc, port: p, inbound: inbound}
	p.conns[c] = struct{}{}
	return c, nil
}

// closeConns closes the connections that match.
func (p *Port) closeConns(match func(*conn) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.conns {
		if match(c) {
			c.Conn.Close()
			delete(p.conns, c)
		}
	}
}
