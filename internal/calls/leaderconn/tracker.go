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
	"github.com/taskraft/taskraft/internal/security/redact"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// maxMasters limits the number of addresses that a Tracker connects to, in case a response lists
// too many.
const maxMasters = 32

// Config configures a Tracker.
type Config struct {
	// Masters are gRPC addresses as host:port; hosts may be DNS names. One
	// reachable master is enough, the others are learned from it. An address may
	// instead be the URL of an HTTP port, or of a proxy in front of it: see route.go.
	Masters []string
	// CAFile holds CAs that are trusted in addition to the system's. It applies to https URLs if
	// Credentials is nil.
	CAFile string
	// Credentials holds the cluster key or the token for TLS. If it is nil, connections are
	// plaintext. The Tracker reloads the credentials when their file changes.
	Credentials *trust.Credentials
	// AwaitJWT makes a call whose JWT is rejected as expired (TOKEN_EXPIRED) keep retrying until
	// its context is done. Workers must set it.
	AwaitJWT bool
	// RequireFinalized also rejects masters of the previous release whose cluster is still at a lower
	// feature level. Workers must set it. Other clients must be able to finalize such a cluster.
	RequireFinalized bool
	// Dial holds additional options for every connection.
	Dial   []grpc.DialOption
	Logger *slog.Logger // nil discards the logs
}

// Tracker tracks the masters of a cluster and its leader, and routes calls to them. It is safe for
// concurrent use.
type Tracker struct {
	cfg       Config
	log       *slog.Logger
	startTime time.Time
	ctx       context.Context // cancelled by Close
	stop      context.CancelFunc
	wg        sync.WaitGroup

	isVersionSupported atomic.Bool
	versionCheckTurn   chan struct{} // holds a value while checkVersion asks a master

	outerTLS *tls.Config // for the connection to a URL, which carries a tunnel
	nextURL  atomic.Uint32
	// lastRoute is the first route of the newest master. The masters' tunnels begin with different
	// routes, so that one silent relay behind a proxy does not cut off all of them.
	lastRoute atomic.Uint32

	mu            sync.Mutex
	masters       map[string]*master
	adHocMasters  map[string]*master // other addresses that were passed to Conn; never used by Do
	rotation      []*master          // round-robin order; copy-on-write
	rotationIndex int
	known         knownLeader
	everReached   bool // some master has responded since New
	current       *leadership

	lastJWTWarning time.Time

	posMu sync.Mutex
	pos   Position
}

// New validates the addresses and starts connecting to them. It does not wait for a response.
func New(cfg Config) (*Tracker, error) {
	if len(cfg.Masters) == 0 {
		return nil, errors.New("no master address given: want host:port,…")
	}
	var errs []error
	for _, addr := range cfg.Masters {
		errs = append(errs, checkConfiguredAddr(addr))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	outer, err := newOuterTLSConfig(&cfg)
	if err != nil {
		return nil, err
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	tracker := &Tracker{versionCheckTurn: make(chan struct{}, 1), cfg: cfg, log: cfg.Logger, startTime: time.Now(), masters: map[string]*master{}, adHocMasters: map[string]*master{}, rotationIndex: rand.IntN(maxMasters)}
	tracker.outerTLS = outer
	tracker.lastRoute.Store(rand.Uint32() / 2) // far from an overflow, which would repeat a route
	tracker.ctx, tracker.stop = context.WithCancel(context.Background())
	tracker.current = &leadership{superseded: make(chan struct{})}
	tracker.mu.Lock()
	tracker.setMasters(nil)
	n := len(tracker.rotation)
	tracker.mu.Unlock()
	if n == 0 {
		tracker.Close()
		return nil, fmt.Errorf("no usable master address in %q", cfg.Masters)
	}
	tracker.wg.Go(tracker.watchdog)
	tracker.wg.Go(func() { cfg.Credentials.WatchFiles(tracker.ctx, tracker.log) })
	return tracker, nil
}

// Close cancels all calls, closes the connections and waits for the Tracker's goroutines to exit.
func (t *Tracker) Close() {
	t.stop()
	t.mu.Lock()
	for _, m := range t.masters {
		m.close()
	}
	for _, m := range t.adHocMasters {
		m.close()
	}
	t.mu.Unlock()
	t.wg.Wait()
}

// Masters returns the currently known gRPC addresses, in round-robin order.
func (t *Tracker) Masters() []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	addrs := make([]string, len(t.rotation))
	for i, m := range t.rotation {
		addrs[i] = m.addr
	}
	return addrs
}

// Conn returns the connection to the master at addr. An address that is not a known master's gets a
// separate connection, which stays open until Close. Responses on that connection do not change the
// known leader, because the address may belong to another cluster.
func (t *Tracker) Conn(addr string) (grpc.ClientConnInterface, error) {
	if err := checkConfiguredAddr(addr); err != nil {
		return nil, err
	}
	t.awaitAddress(addr)
	t.mu.Lock()
	defer t.mu.Unlock()
	if m := t.masters[addr]; m != nil {
		t.tunnelIfNeeded(m)
		return m, nil
	}
	if m := t.adHocMasters[addr]; m != nil {
		return m, nil
	}
	if t.ctx.Err() != nil {
		return nil, errClosed
	}
	if len(t.adHocMasters) >= maxMasters {
		return nil, fmt.Errorf("too many master addresses: %d", len(t.adHocMasters))
	}
	m, err := newMaster(t, addr)
	if err != nil {
		return nil, err
	}
	t.adHocMasters[addr] = m
	return m, nil
}

// setMasters sets the masters to the configured addresses plus the learned ones. The configured
// addresses are always kept, because the advertised ones may be unreachable from this process. The
// caller must hold mu.
func (t *Tracker) setMasters(learned []string) {
	want := slices.Concat(t.cfg.Masters, learned)
	for addr, m := range t.masters {
		if !slices.Contains(want, addr) {
			delete(t.masters, addr)
			t.rotation = withoutMaster(t.rotation, m)
			m.close()
		}
	}
	for _, addr := range want {
		if t.masters[addr] != nil || len(t.masters) >= maxMasters || (checkAddr(addr) != nil && !slices.Contains(t.cfg.Masters, addr)) {
			continue
		}
		if _, err := t.addMaster(addr); err != nil {
			t.log.Warn("ignoring an unusable master address", "addr", addr, "err", err)
		}
	}
}

// addMaster connects to addr and starts its watch stream. The caller must hold mu.
func (t *Tracker) addMaster(addr string) (*master, error) {
	if t.ctx.Err() != nil {
		return nil, errClosed
	}
	m, err := newMaster(t, addr)
	if err != nil {
		return nil, err
	}
	t.masters[addr] = m
	t.rotation = append(slices.Clip(t.rotation), m)
	t.wg.Go(m.watch)
	return m, nil
}

func withoutMaster(ms []*master, m *master) []*master {
	return slices.DeleteFunc(slices.Clone(ms), func(o *master) bool { return o == m })
}

// checkConfiguredAddr is like checkAddr, but for an address from the user, which may also be a URL.
func checkConfiguredAddr(addr string) error {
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
		return fmt.Errorf("master address %q: want host:port", redact.URL(addr))
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return fmt.Errorf("master address %q: want a port from 1 to 65535", redact.URL(addr))
	}
	return nil
}
