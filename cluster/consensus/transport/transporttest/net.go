// Package transporttest injects network faults between in-process masters. Use Net.Dial as
// transport.Config.Dial.
package transporttest

import (
	"context"
	"net"
	"sync"
	"syscall"
)

// Net dials TCP, and can make individual addresses fail. It affects only its owner's outgoing
// connections, so partitioning two masters takes a fault on both sides. The zero value is ready to
// use.
type Net struct {
	mu     sync.Mutex
	faults map[string]fault
	conns  map[*conn]struct{}
	dials  map[string]int
}

type fault uint8

const (
	faultNone fault = iota
	faultReject
	faultDrop
)

// Reject simulates a firewall that rejects traffic to addr. Reads on open connections fail with
// ECONNRESET, and dials with ECONNREFUSED.
func (n *Net) Reject(addr string) { n.set(addr, faultReject) }

// Drop makes addr unreachable. Open connections discard all data, and dials hang until their
// context is done.
func (n *Net) Drop(addr string) { n.set(addr, faultDrop) }

// Allow removes the fault for addr. Connections that were open during Drop then fail with
// ECONNRESET.
func (n *Net) Allow(addr string) { n.set(addr, faultNone) }

// Dials returns the number of dials to addr, including failed ones.
func (n *Net) Dials(addr string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials[addr]
}

func (n *Net) set(addr string, f fault) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.faults == nil {
		n.faults = map[string]fault{}
	}
	n.faults[addr] = f
	for c := range n.conns {
		if c.addr == addr {
			c.applyFault(f)
		}
	}
}

// applyFault updates the connection when the fault of its address changes. The caller holds net.mu.
func (c *conn) applyFault(f fault) {
	switch {
	case f == faultReject, c.dropsData && f == faultNone:
		c.wasReset = true
		c.Conn.Close()
	case f == faultDrop:
		c.dropsData = true
	}
}

// Dial dials addr, subject to its current fault. It is meant for transport.Config.Dial.
func (n *Net) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	if n.conns == nil {
		n.conns, n.dials = map[*conn]struct{}{}, map[string]int{}
	}
	n.dials[addr]++
	f := n.faults[addr]
	n.mu.Unlock()
	switch f {
	case faultReject:
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
	case faultDrop:
		<-ctx.Done()
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
	}
	var d net.Dialer
	nc, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: nc, net: n, addr: addr}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns[c] = struct{}{}
	c.applyFault(n.faults[addr]) // a fault may have begun during the dial
	return c, nil
}

type conn struct {
	net.Conn
	net  *Net
	addr string
	// dropsData is set once the connection discards all data, and wasReset once its reads fail with
	// ECONNRESET. Both are guarded by net.mu.
	dropsData, wasReset bool
}

func (c *conn) state() (lossy, reset bool) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.dropsData, c.wasReset
}

func (c *conn) Read(b []byte) (int, error) {
	for {
		k, err := c.Conn.Read(b)
		lossy, reset := c.state()
		switch {
		case reset:
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
		case err != nil || !lossy:
			return k, err
		}
	}
}

func (c *conn) Write(b []byte) (int, error) {
	if lossy, _ := c.state(); lossy {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *conn) Close() error {
	c.net.mu.Lock()
	delete(c.net.conns, c)
	c.net.mu.Unlock()
	return c.Conn.Close()
}
