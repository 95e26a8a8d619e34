package testport

import (
	"errors"
	"fmt"
	"net"
	"testing"
)

// Port is a reserved loopback port on which nothing listens yet.
type Port struct {
	// Addr is the port's address, as HOST:PORT.
	Addr string

	conns []net.Conn
}

// Address reserves a free port until the test ends, and returns its address.
func Address(tb testing.TB) string {
	tb.Helper()
	p, err := Reserve()
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(p.Release)
	return p.Addr
}

// Reserve reserves a free port until Release.
func Reserve() (*Port, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("reserve a port: %w", err)
	}
	p := &Port{Addr: l.Addr().String()}
	if err := errors.Join(p.connect(l), l.Close()); err != nil {
		p.Release()
		return nil, fmt.Errorf("reserve port %s: %w", p.Addr, err)
	}
	// Check that a server can listen on the reserved port. If this operating system does not allow
	// that, give up the reservation and return just the address.
	if l, err = net.Listen("tcp", p.Addr); err != nil {
		p.Release()
		return p, nil
	}
	return p, l.Close()
}

func (p *Port) connect(l net.Listener) error {
	dialed, err := net.Dial("tcp", p.Addr)
	if err != nil {
		return err
	}
	p.conns = append(p.conns, dialed)
	accepted, err := l.Accept()
	if err != nil {
		return err
	}
	p.conns = append(p.conns, accepted)
	return nil
}

// Release ends the reservation. A server that listens on the port is not affected.
func (p *Port) Release() {
	for _, conn := range p.conns {
		_ = conn.Close() // it has carried no data
	}
	p.conns = nil
}
