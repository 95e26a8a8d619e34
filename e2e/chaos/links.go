package main

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/taskraft/taskraft/lab/faultproxy"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// links are the connections between masters. Each master is dialled through a
// proxy, which learns the caller from the first frame, so that a link can be cut or
// slowed, also in one direction, without closing a connection: what is under way then
// waits, as in a network that drops packets. Clients on the side are held by their
// own end of a connection.
type links struct {
	mu      sync.Mutex
	changed *sync.Cond
	blocked map[link]bool
	delay   time.Duration // between masters
	loss    float64       // this share has to be sent again
	closed  bool
	closing chan struct{} // closed with it
	proxies []*faultproxy.Proxy
	masters map[string]string // by gRPC address
}

// link is one direction.
type link struct{ from, to string }

// resent is how long what was lost takes until it is sent again.
const resent = 200 * time.Millisecond

func newLinks() *links {
	l := &links{blocked: make(map[link]bool), closing: make(chan struct{}), masters: make(map[string]string)}
	l.changed = sync.NewCond(&l.mu)
	return l
}

func (l *links) Name() string { return "proxies" }

func (l *links) Home(string) *os.File { return nil }

func (l *links) Place(m *localcluster.Master) error {
	ports, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	m.Bind = fmt.Sprintf("127.0.0.1:%d", ports[0])
	l.masters[m.GRPC] = m.Name
	proxy, err := faultproxy.Listen(m.Raft, faultproxy.Config{
		To:      m.Bind,
		Connect: func(conn *bufio.Reader) (faultproxy.Filters, error) { return l.connect(conn, m.Name) },
	})
	if err != nil {
		return fmt.Errorf("place %s: %w", m.Name, err)
	}
	l.proxies = append(l.proxies, proxy)
	return nil
}

func (l *links) Block(from, to []string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, a := range from {
		for _, b := range to {
			l.blocked[link{a, b}] = true
		}
	}
	return nil
}

func (l *links) Slow(delay time.Duration, loss float64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.delay, l.loss = delay, loss
	return nil
}

func (l *links) Heal() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.blocked)
	l.delay, l.loss = 0, 0
	l.changed.Broadcast()
	return nil
}

func (l *links) Close() error {
	l.mu.Lock()
	l.closed = true
	close(l.closing)
	l.changed.Broadcast()
	l.mu.Unlock()
	for _, proxy := range l.proxies {
		proxy.Close()
	}
	return nil
}

// The first frame: magic, version, kind, length of the body, and then fields with
// a byte of length each: cluster, caller …
const helloHead = 8

// connect learns who calls a master, and waits until their link is open in both directions.
func (l *links) connect(conn *bufio.Reader, callee string) (faultproxy.Filters, error) {
	if _, err := conn.Peek(helloHead + 1); err != nil {
		return faultproxy.Filters{}, err
	}
	first, _ := conn.Peek(conn.Buffered()) // it reads nothing, so it cannot fail
	caller := callerOf(first)
	if !l.pass(caller, callee) || !l.pass(callee, caller) {
		return faultproxy.Filters{}, net.ErrClosed
	}
	return faultproxy.Filters{
		Requests: func([]byte) bool { return l.pass(caller, callee) },
		Replies:  func([]byte) bool { return l.pass(callee, caller) },
	}, nil
}

// callerOf returns the name of the master that sent a first frame.
func callerOf(frame []byte) string {
	body := frame[helloHead:]
	for field := 0; len(body) > int(body[0]); field++ {
		text := string(body[1 : 1+body[0]])
		body = body[1+len(text):]
		if field == 1 {
			name, _, _ := strings.Cut(text, "/")
			return name
		}
		if len(body) == 0 {
			break
		}
	}
	return ""
}

// pass waits until a link lets something through; false: for ever.
func (l *links) pass(from, to string) bool {
	l.mu.Lock()
	for l.blocked[link{from, to}] && !l.closed {
		l.changed.Wait()
	}
	delay, ok := l.delay, !l.closed
	if from == side || to == side {
		delay = 0
	} else if l.loss > 0 && rand.Float64() < l.loss {
		delay += resent
	}
	l.mu.Unlock()
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-l.closing:
		}
	}
	return ok
}

func (l *links) Dial(ctx context.Context, party, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil || party != side {
		return conn, err
	}
	return &held{Conn: conn, links: l, party: party, master: l.masters[addr]}, nil
}

// held is a client's connection that stands still while its link is cut.
type held struct {
	net.Conn
	links         *links
	party, master string
}

func (h *held) Read(b []byte) (int, error) {
	n, err := h.Conn.Read(b)
	h.links.pass(h.master, h.party)
	return n, err
}

func (h *held) Write(b []byte) (int, error) {
	h.links.pass(h.party, h.master)
	return h.Conn.Write(b)
}
