package leaderconn

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// maxMasters bounds what a bad answer can make a Follower connect to.
const maxMasters = 32

// Config is where to start.
type Config struct {
	// Masters are gRPC addresses as host:port; hosts may be DNS names. One
	// reachable master is enough, the others are learned from it. An address may
	// instead be the URL of an HTTP port, or of a proxy in front of it: see route.go.
	Masters []string
	// CAFile adds to the system's CAs for an https URL without a Party.
	CAFile string
	// Credentials has the cluster key or a token, with which TLS is spoken; nil: plain text is. The
	// Follower has it read its file anew.
	Credentials *trust.Credentials
	// AwaitJWT retries TOKEN_EXPIRED until the context is done, as a worker must.
	AwaitJWT bool
	// Dial adds to the options of every connection.
	Dial   []grpc.DialOption
	Logger *slog.Logger // nil: discard
}

// Tracker knows the masters and the leader. Its methods may be called from any
// goroutine.
type Tracker struct {
	cfg   Config
	log   *slog.Logger
	began time.Time
	ctx   context.Context // ends with Close
	stop  context.CancelFunc
	wg    sync.WaitGroup

	outerTLS *tls.Config // for URLs
	nextURL  atomic.Uint32

	mu      sync.Mutex
	masters map[string]*master
	extra   map[string]*master // others that Conn was asked for: not watched, never called by Do
	order   []*master          // for rotation; replaced, never changed
	next    int                // rotation
	known   knownLeader
	met     bool // some master has answered since New
	current *leadership

	warnedOfJWT time.Time

	posMu sync.Mutex
	pos   Position
}

// New checks the addresses and starts to connect; it does not wait for an answer.
func New(cfg Config) (*Tracker, error) {
	if len(cfg.Masters) == 0 {
		return nil, errors.New("no master address given: want host:port,…")
	}
	var bad []error
	for _, addr := range cfg.Masters {
		bad = append(bad, checkConfigured(addr))
	}
	if err := errors.Join(bad...); err != nil {
		return nil, err
	}
	outer, err := outerTLS(&cfg)
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	f := &Tracker{cfg: cfg, log: cfg.Logger, began: time.Now(), masters: map[string]*master{}, extra: map[string]*master{}, next: rand.IntN(maxMasters)}
	f.outerTLS = outer
	f.ctx, f.stop = context.WithCancel(context.Background())
	f.current = &leadership{over: make(chan struct{})}
	f.mu.Lock()
	f.setMasters(nil)
	n := len(f.order)
	f.mu.Unlock()
	if n == 0 {
		f.Close()
		return nil, fmt.Errorf("no usable master address in %q", cfg.Masters)
	}
	f.wg.Go(f.watchdog)
	f.wg.Go(func() { cfg.Credentials.WatchFiles(f.ctx, f.log) })
	return f, nil
}

// Close ends every call and waits until nothing of the Follower runs any more.
func (f *Tracker) Close() {
	f.stop()
	f.mu.Lock()
	for _, m := range f.masters {
		m.close()
	}
	for _, m := range f.extra {
		m.close()
	}
	f.mu.Unlock()
	f.wg.Wait()
}

// Masters returns the gRPC addresses known now, in rotation order.
func (f *Tracker) Masters() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	addrs := make([]string, len(f.order))
	for i, m := range f.order {
		addrs[i] = m.addr
	}
	return addrs
}

// Conn returns the connection to one master by address. An address that is not
// known as a master's gets a connection of its own until Close. Its answers do not
// change the known leader, since it may belong to another cluster.
func (f *Tracker) Conn(addr string) (grpc.ClientConnInterface, error) {
	if err := checkConfigured(addr); err != nil {
		return nil, err
	}
	f.awaitAddress(addr)
	f.mu.Lock()
	defer f.mu.Unlock()
	if m := f.masters[addr]; m != nil {
		f.needTunnel(m)
		return m, nil
	}
	if m := f.extra[addr]; m != nil {
		return m, nil
	}
	if f.ctx.Err() != nil {
		return nil, errClosed
	}
	if len(f.extra) >= maxMasters {
		return nil, fmt.Errorf("too many master addresses: %d", len(f.extra))
	}
	m, err := newMaster(f, addr)
	if err != nil {
		return nil, err
	}
	f.extra[addr] = m
	return m, nil
}

// setMasters makes the set of masters what was configured plus learned. The
// addresses given by the user stay: the advertised ones may not be reachable
// from here. Called with mu held.
func (f *Tracker) setMasters(learned []string) {
	want := slices.Concat(f.cfg.Masters, learned)
	for addr, m := range f.masters {
		if !slices.Contains(want, addr) {
			delete(f.masters, addr)
			f.order = without(f.order, m)
			m.close()
		}
	}
	for _, addr := range want {
		if f.masters[addr] != nil || len(f.masters) >= maxMasters || (checkAddr(addr) != nil && !slices.Contains(f.cfg.Masters, addr)) {
			continue
		}
		if _, err := f.addMaster(addr); err != nil {
			f.log.Warn("master address not usable", "addr", addr, "err", err)
		}
	}
}

// addMaster connects to addr and watches it. Called with mu held.
func (f *Tracker) addMaster(addr string) (*master, error) {
	if f.ctx.Err() != nil {
		return nil, errClosed
	}
	m, err := newMaster(f, addr)
	if err != nil {
		return nil, err
	}
	f.masters[addr] = m
	f.order = append(slices.Clip(f.order), m)
	f.wg.Go(m.watch)
	return m, nil
}

func without(ms []*master, m *master) []*master {
	return slices.DeleteFunc(slices.Clone(ms), func(o *master) bool { return o == m })
}

// checkConfigured is checkAddr for an address from the user, which may be a URL.
func checkConfigured(addr string) error {
	if !tunnel.IsURL(addr) {
		return checkAddr(addr)
	}
	if err := tunnel.CheckURL(addr); err != nil {
		return fmt.Errorf("master address: %w", err)
	}
	return nil
}

func checkAddr(addr string) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" {
		return fmt.Errorf("master address %q: want host:port", addr)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("master address %q: want a port from 1 to 65535", addr)
	}
	return nil
}
