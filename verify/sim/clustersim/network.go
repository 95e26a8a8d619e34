package clustersim

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"syscall"
	"time"
)

// network simulates the network between the masters and their clients. Connections preserve the
// order of writes, as TCP does, so a lost packet arrives late and delays the data behind it. One
// lock guards everything, and only Read, Accept and dial block.
type network struct {
	mu    sync.Mutex
	rng   *rand.Rand
	hosts map[string]*host // by address
	links map[route]*link
	conns map[*conn]struct{}
}

// route is one direction between two hosts.
type route struct{ from, to *host }

// host is an address at which one process runs at a time.
type host struct {
	addr       string
	listener   *listener // nil: dials are refused
	poweredOff bool      // the host has no power, and does not respond at all
	boot       int       // the number of its current process; earlier processes can no longer connect
}

// link holds the latency and the faults of the network path from one host to another.
type link struct {
	latency, jitter time.Duration
	lossRate        float64 // the probability that a packet is lost
	lateRate        float64 // the probability that a packet takes seconds
	stallRate       float64 // the probability that a write of a snapshot stalls its connection for seconds
	cut             bool    // nothing arrives until the link is repaired
	reject          bool    // a firewall resets connections, and refuses new ones in this direction
	cloggedUntil    time.Time
	narrowUntil     time.Time          // until then only small writes arrive, as in a path MTU black hole
	pipes           map[*pipe]struct{} // the pipes that are still being read; their writer may be gone
}

const (
	// retransmitTimeout is the delay before the first retransmission of a lost packet.
	retransmitTimeout = 200 * time.Millisecond
	// rpcInstallSnapshot is the first byte of Raft's request to install a snapshot (see
	// net_transport.go in hashicorp/raft). The snapshot follows the request.
	rpcInstallSnapshot = 2
	// mtuBlackHoleBytes is the largest write that passes a link while it acts as a path MTU black
	// hole (see link.narrowUntil). A Raft heartbeat fits, but a request with an entry does not.
	mtuBlackHoleBytes = 220
)

func newNetwork(rng *rand.Rand, s swarm) *network {
	n := &network{rng: rng, hosts: map[string]*host{}, links: map[route]*link{}, conns: map[*conn]struct{}{}}
	for i := range s.masters {
		n.hosts[raftAddress(i)] = &host{addr: raftAddress(i)}
	}
	for _, a := range n.hosts {
		for _, b := range n.hosts {
			n.links[route{a, b}] = &link{latency: s.latency, jitter: s.jitter, lossRate: s.lossRate, lateRate: s.lateRate, stallRate: s.stallRate, pipes: map[*pipe]struct{}{}}
		}
	}
	for k := range s.programs {
		n.addProgram(s, programAddress(k))
	}
	for i := range s.sdkWorkers {
		n.addProgram(s, runnerAddress(i))
	}
	return n
}

// addProgram adds a host for a program, and its links to the masters' APIs. These are independent
// of the links between the masters.
func (n *network) addProgram(s swarm, addr string) {
	program := &host{addr: addr}
	n.hosts[addr] = program
	for i := range s.masters {
		api := n.hosts[apiAddress(i)]
		if api == nil {
			api = &host{addr: apiAddress(i)}
			n.hosts[api.addr] = api
		}
		n.links[route{program, api}] = &link{latency: s.latency, jitter: s.jitter, pipes: map[*pipe]struct{}{}}
		n.links[route{api, program}] = &link{latency: s.latency, jitter: s.jitter, pipes: map[*pipe]struct{}{}}
	}
}

// arrivalTime returns when data that is sent now over a link arrives.
func (n *network) arrivalTime(l *link) time.Time {
	d := l.latency + time.Duration(n.rng.Int64N(int64(l.jitter)+1))
	for timeout := retransmitTimeout; n.rng.Float64() < l.lossRate && timeout < 4*time.Second; timeout *= 2 {
		d += timeout
	}
	if n.rng.Float64() < l.lateRate {
		d += time.Second + time.Duration(n.rng.Int64N(int64(4*time.Second)))
	}
	at := time.Now().Add(d)
	if at.Before(l.cloggedUntil) {
		return l.cloggedUntil
	}
	return at
}

// updateLink changes the link from one host to another. If that ends a cut, the delayed data is
// retransmitted.
func (n *network) updateLink(from, to *host, do func(l *link)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.links[route{from, to}]
	wasCut := l.cut
	do(l)
	for c := range n.conns {
		if l.reject && c.local == from && c.remote == to {
			c.reset()
		}
	}
	for p := range l.pipes {
		if wasCut && !l.cut {
			p.resend(time.Now().Add(time.Duration(n.rng.Int64N(int64(time.Second)))))
		}
	}
}

// listen opens a host's port for the process with the number boot.
func (n *network) listen(h *host, boot int) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.listener != nil || h.boot != boot {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	h.listener = &listener{net: n, host: h, queue: make(chan *conn, 256), done: make(chan struct{})}
	return h.listener, nil
}

// dial connects two hosts. boot is the number of the dialling process.
func (n *network) dial(ctx context.Context, from *host, boot int, addr string) (net.Conn, error) {
	n.mu.Lock()
	to := n.hosts[addr]
	forward, back := n.links[route{from, to}], n.links[route{to, from}]
	roundTrip := time.Until(n.arrivalTime(forward)) + time.Until(n.arrivalTime(back))
	n.mu.Unlock()
	fail := func(err error) (net.Conn, error) { return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	t := time.NewTimer(roundTrip)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
		return fail(ctx.Err())
	}
	n.mu.Lock()
	silent := forward.cut || back.cut || to.poweredOff || from.boot != boot
	if silent {
		n.mu.Unlock()
		<-ctx.Done()
		return fail(ctx.Err())
	}
	defer n.mu.Unlock()
	if forward.reject || to.listener == nil {
		return fail(syscall.ECONNREFUSED)
	}
	up, down := newPipe(n, forward), newPipe(n, back)
	mine := &conn{net: n, local: from, remote: to, in: down, out: up}
	theirs := &conn{net: n, local: to, remote: from, in: up, out: down}
	select {
	case to.listener.queue <- theirs:
	default:
		return fail(syscall.ECONNREFUSED)
	}
	n.conns[mine], n.conns[theirs] = struct{}{}, struct{}{}
	return mine, nil
}

// endProcess simulates the exit of a host's process. The kernel resets its connections, unless the
// host has lost power.
func (n *network) endProcess(h *host, powerCut bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	h.boot++
	h.poweredOff = powerCut
	if h.listener != nil {
		h.listener.closeLocked()
	}
	for c := range n.conns {
		if c.local != h {
			continue
		}
		c.in.closeRead()
		if !powerCut {
			c.out.closeWrite(syscall.ECONNRESET)
		}
		delete(n.conns, c)
	}
}

// breakLater resets a connection after a random time, with probability p. The data in flight is
// lost.
func (n *network) breakLater(c *conn, p float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.rng.Float64() >= p {
		return
	}
	time.AfterFunc(time.Duration(n.rng.Int64N(int64(20*time.Second))), func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		c.reset()
	})
}

// startProcess returns the number of a host's next process. If the previous process ended in a
// power cut, the connections to it are reset now.
func (n *network) startProcess(h *host) (boot int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if h.poweredOff {
		for c := range n.conns {
			if c.remote == h {
				c.in.closeWrite(syscall.ECONNRESET)
			}
		}
	}
	h.poweredOff = false
	return h.boot
}

// listener is a host's open port.
type listener struct {
	net   *network
	host  *host
	queue chan *conn
	done  chan struct{}
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.queue:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.host.listener == l {
		l.closeLocked()
	}
	return nil
}

// closeLocked refuses new connections, and resets those that were not accepted yet. The caller must
// hold net.mu.
func (l *listener) closeLocked() {
	l.host.listener = nil
	close(l.done)
	for {
		select {
		case c := <-l.queue:
			c.reset()
		default:
			return
		}
	}
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return addr(l.host.addr) }

type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }
