package transport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// Config configures a Port. Only Bind is required.
type Config struct {
	// Bind is the listen address, as host:port. Port 0 selects a free port.
	Bind string
	// Advertise is the address at which peers reach this port. It defaults to the bound address.
	Advertise string
	// Boot is the boot id, which distinguishes this process from earlier runs of the same master.
	// It defaults to 128 random bits.
	Boot string
	// HandshakeTimeout bounds each side of a handshake. The default is 3 s.
	HandshakeTimeout time.Duration
	// RequestTimeout bounds the time to read a request after its first byte, and the time for which
	// a snapshot may stall. The default is 30 s.
	RequestTimeout time.Duration
	// OnRefused is called for every dial whose handshake is rejected. It runs in the dialing
	// goroutine, and must not block. After the reason Duplicate, the node must stop.
	OnRefused func(*RefusedError)
	// HeartbeatInterval is the time between Raft's heartbeats to a follower, which should be a
	// fifth of its HeartbeatTimeout. If it is 0, each heartbeat is sent as soon as Raft requests
	// it.
	HeartbeatInterval time.Duration
	// Negotiator decides which connections use TLS. If it is nil, none does.
	Negotiator *trust.Negotiator
	// Owner restricts connections within this machine, in both directions, to masters that run as
	// this user or as root. If it is nil, all users are accepted.
	Owner *localuser.Owner
	// Dial replaces net.Dialer's DialContext for "tcp". Tests use it to inject faults.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// Listen replaces net.Listen for "tcp", for a simulator that has its own network.
	Listen func(addr string) (net.Listener, error)
	// Logger receives the port's log messages, with rejected connections at debug level. By
	// default, they are discarded.
	Logger *slog.Logger
}

// Peer identifies a master to dial, by its server id (name/incarnation) and its host:port. If ID is
// empty, the call goes to whichever master listens at Addr, over an identify connection.
type Peer struct{ ID, Addr string }

func (p Peer) String() string {
	if p.ID == "" {
		return p.Addr
	}
	return p.ID + " at " + p.Addr
}

// Port is the Raft port of a master. Its methods may be called concurrently.
type Port struct {
	cfg      Config
	log      *slog.Logger
	handlers map[string]handler // immutable after Listen
	ctx      context.Context    // canceled by Close
	cancel   context.CancelFunc
	wg       sync.WaitGroup // tracks the goroutines that Close waits for

	incomingSnapshots atomic.Int32 // the number of snapshots that are being received

	mu         sync.Mutex
	state      portState
	boundAddr  string // the actual listen address, which Resume binds again
	ln         net.Listener
	clusterID  string
	serverID   string // empty before Adopt
	conns      map[*conn]struct{}
	callConns  map[route]*callConn
	raft       *Raft
	spareConns map[Peer][]*spareConn
	arrivals   map[string]*arrivalClock // keyed by server id
	redirects  map[string]string        // maps a server id to its address (see Redirect)
}

type portState uint8

const (
	stateNew portState = iota
	stateOpen
	stateIsolated
	stateClosed
)

// New returns a port that does not listen yet.
func New(cfg Config) (*Port, error) {
	if _, _, err := net.SplitHostPort(cfg.Bind); err != nil {
		return nil, fmt.Errorf("raft bind address: %w", err)
	}
	if cfg.Boot == "" {
		cfg.Boot = rand.Text()
	}
	if cfg.HandshakeTimeout <= 0 {
		cfg.HandshakeTimeout = 3 * time.Second
	}
	if cfg.OnRefused == nil {
		cfg.OnRefused = func(*RefusedError) {}
	}
	if cfg.Dial == nil {
		var d net.Dialer
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	if cfg.Listen == nil {
		cfg.Listen = func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }
	}
	cfg.addTLSNegotiation()
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	for _, f := range []string{cfg.Boot, cfg.Advertise} {
		if len(f) > maxFieldBytes {
			return nil, fmt.Errorf("%q is longer than %d bytes", f, maxFieldBytes)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &Port{
		cfg: cfg, log: cfg.Logger, handlers: map[string]handler{},
		ctx: ctx, cancel: cancel, boundAddr: cfg.Bind,
		conns: map[*conn]struct{}{}, callConns: map[route]*callConn{}, spareConns: map[Peer][]*spareConn{},
		arrivals: map[string]*arrivalClock{}, redirects: map[string]string{},
	}, nil
}

// Listen binds and starts to serve.
func (p *Port) Listen() error { return p.open(stateNew) }

// Resume listens again after Isolate, at the same address.
func (p *Port) Resume() error { return p.open(stateIsolated) }

func (p *Port) open(from portState) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state == stateClosed {
		return ErrClosed
	}
	if p.state != from {
		return errors.New("the raft port is already listening, or was never opened")
	}
	ln, err := p.cfg.Listen(p.boundAddr)
	if err != nil {
		return err
	}
	p.ln = ln
	p.boundAddr = ln.Addr().String()
	p.state = stateOpen
	if p.cfg.Advertise == "" {
		p.cfg.Advertise = p.boundAddr
	}
	p.wg.Go(func() { p.acceptLoop(ln) })
	return nil
}

// Isolate closes the listener and then all connections in both directions, and fails all dials
// until Resume. It does not wait for handlers, which may be blocked on the hung disk that caused
// the isolation. Isolating an isolated port does nothing.
func (p *Port) Isolate() {
	if tr := p.disconnect(stateIsolated); tr != nil {
		tr.CloseStreams() // removes the closed connections from Raft's pool
	}
}

// Close closes the listener, all connections and the Raft transport. It waits for the port's
// goroutines, including handlers. A second Close does nothing.
func (p *Port) Close() error {
	tr := p.disconnect(stateClosed)
	p.cancel()
	var err error
	if tr != nil {
		err = tr.Close()
	}
	p.wg.Wait()
	return err
}

// disconnect closes the listener and all connections, and enters the given state. It returns the
// Raft transport, or nil if there is none or the state did not change.
func (p *Port) disconnect(to portState) *Raft {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state == stateClosed || p.state == to || (p.state == stateNew && to == stateIsolated) {
		return nil
	}
	p.state = to
	if p.ln != nil {
		p.ln.Close() // close the listener first, so that a peer that sees its connection close cannot redial
		p.ln = nil
	}
	for c := range p.conns {
		c.Conn.Close()
	}
	clear(p.conns)
	clear(p.callConns) // their connections were closed above
	return p.raft
}

// Adopt sets the port's identity permanently. From then on, the port accepts the raft, peer and
// watch connections of that cluster that are addressed to that server id. Adopting the same
// identity again does nothing.
func (p *Port) Adopt(clusterID, serverID string) error {
	if clusterID == "" || serverID == "" || len(clusterID) > maxFieldBytes || len(serverID) > maxFieldBytes {
		return fmt.Errorf("cluster id %q and server id %q must have 1 to %d bytes", clusterID, serverID, maxFieldBytes)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.serverID != "" && (p.clusterID != clusterID || p.serverID != serverID) {
		return fmt.Errorf("already %s of cluster %s", p.serverID, p.clusterID)
	}
	p.clusterID, p.serverID = clusterID, serverID
	return nil
}

// Identity returns the ids that were passed to Adopt, or empty strings before Adopt.
func (p *Port) Identity() (clusterID, serverID string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clusterID, p.serverID
}

// Addr returns the advertised host:port. It is final after Listen.
func (p *Port) Addr() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cfg.Advertise
}

// Boot returns the boot id of this process.
func (p *Port) Boot() string { return p.cfg.Boot }

// checkOpen returns ErrClosed or ErrIsolated if the port may not have connections now. The caller
// holds p.mu.
func (p *Port) checkOpen() error {
	switch p.state {
	case stateClosed:
		return ErrClosed
	case stateIsolated:
		return ErrIsolated
	}
	return nil
}

// spawn runs f in a goroutine that Close waits for. If the port is closed, it returns false
// instead.
func (p *Port) spawn(f func()) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state == stateClosed {
		return false
	}
	p.wg.Go(f)
	return true
}
