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

// proxyNetwork implements network with a proxy in front of each master. The proxy identifies the
// calling master by its first frame, so a link can be partitioned or slowed, also in one direction,
// without closing a connection. Data in flight then waits, as in a network that drops packets.
// Clients of sideParty are blocked at their own end of the connection (see gatedConn).
type proxyNetwork struct {
	mu      sync.Mutex
	changed *sync.Cond
	blocked map[link]bool
	delay   time.Duration // added between masters
	loss    float64       // the fraction of writes that are delayed as if retransmitted
	closed  bool
	closing chan struct{} // closed by Close
	proxies []*faultproxy.Proxy
	masters map[string]string // master names, keyed by gRPC address
}

// link is one direction of the path between two parties.
type link struct{ from, to string }

// retransmitDelay is the extra delay of data that is simulated as lost.
const retransmitDelay = 200 * time.Millisecond

func newProxyNetwork() *proxyNetwork {
	l := &proxyNetwork{blocked: make(map[link]bool), closing: make(chan struct{}), masters: make(map[string]string)}
	l.changed = sync.NewCond(&l.mu)
	return l
}

func (pn *proxyNetwork) Name() string { return "proxies" }

func (pn *proxyNetwork) Home(string) *os.File { return nil }

func (pn *proxyNetwork) Host() string { return "127.0.0.1" }

func (pn *proxyNetwork) Place(m *localcluster.Master) error {
	ports, err := localcluster.FreePorts(1)
	if err != nil {
		return err
	}
	m.Bind = fmt.Sprintf("127.0.0.1:%d", ports[0])
	pn.masters[m.GRPC] = m.Name
	proxy, err := faultproxy.Listen(m.Raft, faultproxy.Config{
		To:      m.Bind,
		Connect: func(conn *bufio.Reader) (faultproxy.Filters, error) { return pn.connect(conn, m.Name) },
	})
	if err != nil {
		return fmt.Errorf("place %s: %w", m.Name, err)
	}
	pn.proxies = append(pn.proxies, proxy)
	return nil
}

func (pn *proxyNetwork) Block(from, to []string) error {
	pn.mu.Lock()
	defer pn.mu.Unlock()
	for _, a := range from {
		for _, b := range to {
			pn.blocked[link{a, b}] = true
		}
	}
	return nil
}

func (pn *proxyNetwork) Slow(delay time.Duration, loss float64) error {
	pn.mu.Lock()
	defer pn.mu.Unlock()
	pn.delay, pn.loss = delay, loss
	return nil
}

func (pn *proxyNetwork) Heal() error {
	pn.mu.Lock()
	defer pn.mu.Unlock()
	clear(pn.blocked)
	pn.delay, pn.loss = 0, 0
	pn.changed.Broadcast()
	return nil
}

func (pn *proxyNetwork) Close() error {
	pn.mu.Lock()
	pn.closed = true
	close(pn.closing)
	pn.changed.Broadcast()
	pn.mu.Unlock()
	for _, proxy := range pn.proxies {
		proxy.Close()
	}
	return nil
}

// helloHeaderBytes is the size of the header of a connection's first frame: magic, version, kind
// and length of the body. The body's fields (cluster, caller and more) each start with one length
// byte.
const helloHeaderBytes = 8

// connect identifies the caller of a master, and waits until their link is open in both directions.
func (pn *proxyNetwork) connect(conn *bufio.Reader, callee string) (faultproxy.Filters, error) {
	if _, err := conn.Peek(helloHeaderBytes + 1); err != nil {
		return faultproxy.Filters{}, err
	}
	first, _ := conn.Peek(conn.Buffered()) // peeking at buffered bytes cannot fail
	caller := parseCallerName(first)
	if !pn.waitForLink(caller, callee) || !pn.waitForLink(callee, caller) {
		return faultproxy.Filters{}, net.ErrClosed
	}
	return faultproxy.Filters{
		Requests: func([]byte) bool { return pn.waitForLink(caller, callee) },
		Replies:  func([]byte) bool { return pn.waitForLink(callee, caller) },
	}, nil
}

// parseCallerName returns the name of the master that sent a connection's first frame.
func parseCallerName(frame []byte) string {
	body := frame[helloHeaderBytes:]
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

// waitForLink blocks while a link is partitioned, and then applies the link's delay. It returns
// false if the network is closed.
func (pn *proxyNetwork) waitForLink(from, to string) bool {
	pn.mu.Lock()
	for pn.blocked[link{from, to}] && !pn.closed {
		pn.changed.Wait()
	}
	delay, ok := pn.delay, !pn.closed
	if from == sideParty || to == sideParty {
		delay = 0
	} else if pn.loss > 0 && rand.Float64() < pn.loss {
		delay += retransmitDelay
	}
	pn.mu.Unlock()
	if delay > 0 {
		select {
		case <-time.After(delay):
		case <-pn.closing:
		}
	}
	return ok
}

func (pn *proxyNetwork) Dial(ctx context.Context, party, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil || party != sideParty {
		return conn, err
	}
	return &gatedConn{Conn: conn, network: pn, party: party, master: pn.masters[addr]}, nil
}

// gatedConn is a client's connection whose reads and writes block while its link is partitioned.
type gatedConn struct {
	net.Conn
	network       *proxyNetwork
	party, master string
}

func (g *gatedConn) Read(b []byte) (int, error) {
	n, err := g.Conn.Read(b)
	g.network.waitForLink(g.master, g.party)
	return n, err
}

func (g *gatedConn) Write(b []byte) (int, error) {
	g.network.waitForLink(g.party, g.master)
	return g.Conn.Write(b)
}
