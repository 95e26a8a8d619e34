package server

import (
	"context"
	"errors"
	"fmt"
	"net"
)

// Addrs are the addresses of a master's client ports. A port with an empty address is not opened.
type Addrs struct{ GRPC, HTTP, FWP string }

// Listeners are a master's bound client ports.
type Listeners struct {
	grpc, http, faktory net.Listener // nil if the port is not opened
	addrs               Addrs
}

// BindError reports an address that could not be bound.
type BindError struct {
	Port string // "grpc", "http", "fwp" or "raft"
	Addr string
	Err  error
}

// Error implements error.
func (e *BindError) Error() string { return fmt.Sprintf("bind the %s port: %v", e.Port, e.Err) }

// Unwrap returns the error of the operating system.
func (e *BindError) Unwrap() error { return e.Err }

// Listen binds the client ports. It is separate from Start because the configuration for Start
// contains the addresses that the master advertises. For an address with port 0, the actual port is
// known only after binding.
func Listen(ctx context.Context, addrs Addrs) (*Listeners, error) {
	l := &Listeners{addrs: addrs}
	for _, port := range []struct {
		name     string
		addr     *string
		listener *net.Listener
	}{{"grpc", &l.addrs.GRPC, &l.grpc}, {"http", &l.addrs.HTTP, &l.http}, {"fwp", &l.addrs.FWP, &l.faktory}} {
		if *port.addr == "" {
			continue
		}
		bound, err := new(net.ListenConfig).Listen(ctx, "tcp", *port.addr)
		if err != nil {
			return nil, errors.Join(&BindError{Port: port.name, Addr: *port.addr, Err: err}, l.Close())
		}
		*port.listener, *port.addr = bound, bound.Addr().String()
	}
	return l, nil
}

// Addrs returns the bound addresses.
func (l *Listeners) Addrs() Addrs { return l.addrs }

// Close releases ports that were not passed to Start.
func (l *Listeners) Close() error {
	var errs []error
	for _, bound := range []net.Listener{l.grpc, l.http, l.faktory} {
		if bound != nil {
			errs = append(errs, bound.Close())
		}
	}
	return errors.Join(errs...)
}
