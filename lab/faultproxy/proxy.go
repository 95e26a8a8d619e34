package faultproxy

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// maxDelayedPackets is how many reads of one direction can be delayed at the same time.
const maxDelayedPackets = 256

// Config describes a proxy. Only To is required.
type Config struct {
	// To is the address that connections are forwarded to.
	To string
	// Delay is the latency of each direction. It does not limit throughput, because delayed data
	// does not block the data behind it.
	Delay time.Duration
	// Connect returns the filters of a new connection, before To is dialled. It may peek at the
	// caller's first bytes. An error closes the connection.
	Connect func(caller *bufio.Reader) (Filters, error)
}

// Filter reports whether to forward the data of one read. While it blocks, its direction is
// stalled. When the sender closes the connection, the filter is called with nil data, and decides
// whether the receiver sees the close.
type Filter func(data []byte) bool

func (f Filter) passes(data []byte) bool { return f == nil || f(data) }

// Filters are the faults of one connection. A nil Filter forwards everything.
type Filters struct{ Requests, Replies Filter }

// Proxy forwards connections to one address.
type Proxy struct {
	cfg        Config
	addr       string
	stop       context.CancelFunc
	goroutines sync.WaitGroup
}

// Listen starts a proxy at an address, whose port may be 0. The caller must call Close.
func Listen(addr string, cfg Config) (*Proxy, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("start a proxy to %s: %w", cfg.To, err)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &Proxy{cfg: cfg, addr: l.Addr().String(), stop: stop}
	p.goroutines.Go(func() {
		<-ctx.Done()
		l.Close()
	})
	p.goroutines.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			p.goroutines.Go(func() { p.serve(ctx, conn) })
		}
	})
	return p, nil
}

// Addr returns the address that the proxy listens at.
func (p *Proxy) Addr() string { return p.addr }

// Close closes the listener and all connections, and waits for their goroutines, including filters
// that block. It may be called more than once.
func (p *Proxy) Close() {
	p.stop()
	p.goroutines.Wait()
}

// serve forwards both directions until either side closes.
func (p *Proxy) serve(ctx context.Context, caller net.Conn) {
	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	p.goroutines.Go(func() {
		<-ctx.Done()
		caller.Close() // also interrupts a Connect that peeks
	})
	requests := bufio.NewReader(caller)
	var filters Filters
	if p.cfg.Connect != nil {
		var err error
		filters, err = p.cfg.Connect(requests)
		if err != nil {
			return
		}
	}
	callee, err := new(net.Dialer).DialContext(ctx, "tcp", p.cfg.To)
	if err != nil {
		return
	}
	defer callee.Close()
	forward := func(to io.Writer, from io.Reader, filter Filter) {
		err := p.copy(ctx, to, from, filter)
		if err != nil || filter.passes(nil) {
			disconnect()
		}
	}
	p.goroutines.Go(func() { forward(callee, requests, filters.Requests) })
	p.goroutines.Go(func() { forward(caller, callee, filters.Replies) })
	<-ctx.Done()
}

// packet is the data of one read.
type packet struct {
	data []byte
	due  time.Time
}

// copy forwards one direction. It returns nil when the sender has closed and its data is delivered.
func (p *Proxy) copy(ctx context.Context, to io.Writer, from io.Reader, filter Filter) error {
	// Without a delay, the proxy writes directly and buffers nothing. A receiver that does not read
	// then blocks the sender.
	if p.cfg.Delay == 0 {
		return receive(from, filter, func(data []byte) error {
			_, err := to.Write(data)
			return err
		})
	}
	packets := make(chan packet, maxDelayedPackets)
	p.goroutines.Go(func() {
		defer close(packets)
		_ = receive(from, filter, func(data []byte) error { // this fails only after a disconnect
			select {
			case packets <- packet{bytes.Clone(data), time.Now().Add(p.cfg.Delay)}:
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	})
	return deliver(packets, to)
}

// receive calls send with the data that passes the filter, until the sender closes or send fails.
func receive(from io.Reader, filter Filter, send func([]byte) error) error {
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return nil
		}
		if !filter.passes(buf[:n]) {
			continue
		}
		if err := send(buf[:n]); err != nil {
			return err
		}
	}
}

func deliver(packets <-chan packet, to io.Writer) error {
	t, err := newTimer()
	if err != nil {
		return fmt.Errorf("create a timer: %w", err)
	}
	defer t.close()
	for p := range packets {
		if d := time.Until(p.due); d > 0 {
			if err := t.wait(d); err != nil {
				return err
			}
		}
		if _, err := to.Write(p.data); err != nil {
			return err
		}
	}
	return nil
}
