package web

import (
	"net"
	"net/http"
	"sync"
	"sync/atomic"

	"github.com/taskraft/taskraft/internal/security/trust"
)

// limitedListener limits the number of connections of authenticated clients, each of which takes
// one slot. While all slots are taken, it closes new connections immediately, so that other clients
// do not wait behind a client with many idle connections. It also wraps each connection in a
// framingConn.
//
// Without a cluster key, a connection takes its slot when it is accepted. With a key, it takes the
// slot when one of its requests has authenticated. Until then it counts against the master's memory
// limit for unauthenticated connections.
type limitedListener struct {
	net.Listener
	maxSlots  int64
	usedSlots atomic.Int64
}

// Accept implements net.Listener.
func (l *limitedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		accepted, hasClusterKey := conn.(*trust.LazyConn)
		c := &limitedConn{framingConn: &framingConn{Conn: conn}, accepted: accepted, listener: l}
		if l.usedSlots.Load() < l.maxSlots && (hasClusterKey || c.takeSlot()) {
			return c, nil
		}
		conn.Close()
	}
}

// limitedConn is a connection of a limitedListener.
type limitedConn struct {
	*framingConn
	accepted *trust.LazyConn // nil if there is no cluster key
	listener *limitedListener

	// Only the connection's own goroutine uses these two fields.
	// wantsTunnel is set if the latest request asks this master to relay a connection to another
	// master.
	wantsTunnel      bool
	hasAuthenticated bool // at least one request has authenticated

	mu      sync.Mutex
	hasSlot bool
	closed  bool
}

// markAuthenticated counts the connection against the listener's limit on authenticated
// connections, instead of the memory limit for unauthenticated ones. It returns false if the
// listener is at its limit, and the caller must then close the connection.
func (c *limitedConn) markAuthenticated() bool {
	c.hasAuthenticated = true
	c.accepted.State().MarkAuthenticated()
	return c.takeSlot()
}

// markAnonymous counts the connection as unauthenticated again, because its current request has no
// valid credential. Earlier requests on the connection may have had one, since a proxy reuses a
// connection for different clients, one request at a time.
func (c *limitedConn) markAnonymous(r *http.Request) {
	headerBytes := len(r.RequestURI)
	for name, values := range r.Header {
		for _, value := range values {
			headerBytes += len(name) + len(": \r\n") + len(value)
		}
	}
	c.accepted.State().MarkAnonymous(headerBytes)
	c.releaseSlot()
}

// takeSlot takes a slot if the connection has none and one is free. It reports whether the
// connection has a slot.
func (c *limitedConn) takeSlot() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasSlot || c.closed {
		return c.hasSlot
	}
	used := c.listener.usedSlots.Add(1)
	c.hasSlot = used <= c.listener.maxSlots
	if !c.hasSlot {
		c.listener.usedSlots.Add(-1)
	}
	return c.hasSlot
}

func (c *limitedConn) releaseSlot() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasSlot {
		c.hasSlot = false
		c.listener.usedSlots.Add(-1)
	}
}

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.releaseSlot()
	return c.Conn.Close()
}

// connStateChanged is the server's ConnState hook. The server calls it while nothing reads from the
// connection.
func connStateChanged(conn net.Conn, state http.ConnState) {
	c, ok := conn.(*limitedConn)
	if !ok {
		return
	}
	switch state {
	case http.StateIdle: // A proxy's next request may be authenticated, so its idle connection must not be evicted.
		if c.hasAuthenticated && !c.markAuthenticated() {
			c.Close()
		}
	case http.StateHijacked: // a WebSocket carries no further HTTP requests
		c.parser.state = statePassThrough
		// Connections that are relayed to another master (tunnels) have a separate limit.
		if c.wantsTunnel {
			c.releaseSlot()
		}
	}
}
