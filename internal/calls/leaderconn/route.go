package leaderconn

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"math/rand/v2"
	"net"
	"slices"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// A master is reached either directly, or through a tunnel that is relayed by the master at a
// configured address. If all configured addresses are URLs, every connection is a tunnel. Otherwise
// a learned address that has never responded directly gets a tunnel when a call needs it, and
// returns to direct connections when the tunnel breaks.

var errJWTNeedsClusterCA = errors.New("a JWT and a master's URL require the output of taskraft key ca in the CA file, because TLS passes through a proxy to the masters")

// OnlyURLs reports whether masters is not empty and consists only of URLs.
func OnlyURLs(masters []string) bool {
	return len(masters) > 0 && !slices.ContainsFunc(masters, func(addr string) bool { return !tunnel.IsURL(addr) })
}

// newOuterTLSConfig returns the TLS configuration for connections to URLs, which carry the tunnels.
// It returns nil if no address is a URL.
func newOuterTLSConfig(cfg *Config) (*tls.Config, error) {
	switch {
	case !slices.ContainsFunc(cfg.Masters, tunnel.IsURL):
		return nil, nil
	case cfg.Credentials == nil:
		return trust.StandardTLSConfig(cfg.CAFile)
	case cfg.Credentials.Pin() == trust.Pin{}:
		return nil, errJWTNeedsClusterCA
	}
	// The outer connection needs no verification. It carries only the inner TLS session, which
	// verifies the master.
	return &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}, nil
}

// defaultRelay returns the address through which the master at addr is reached by default, or ""
// for a direct connection. If all configured addresses are URLs, it picks them in round-robin
// order.
func (t *Tracker) defaultRelay(addr string) string {
	switch {
	case tunnel.IsURL(addr):
		return addr
	case OnlyURLs(t.cfg.Masters):
		return t.cfg.Masters[int(t.nextURL.Add(1))%len(t.cfg.Masters)]
	}
	return ""
}

// openTunnel connects to the address to through the master at relayAddr. If that is a proxy's
// URL, route selects the master behind it.
func (t *Tracker) openTunnel(ctx context.Context, relayAddr, to string, route uint32) (net.Conn, error) {
	if to == relayAddr {
		to = ""
	}
	if tunnel.IsURL(relayAddr) {
		return tunnel.OverWebSocket(ctx, relayAddr, t.outerTLS, to, route)
	}
	t.mu.Lock()
	relay := t.masters[relayAddr]
	t.mu.Unlock()
	if relay == nil {
		relay = &master{tracker: t, addr: relayAddr}
	}
	return tunnel.OverGRPC(ctx, relay.dial, to)
}

// relayAddr returns the address through which m is reached, or "" for a direct connection.
func (m *master) relayAddr() string {
	return *cmp.Or(m.relay.Load(), new(string))
}

// tunnelIfNeeded reroutes m through a configured address that is up, if m has never responded
// directly and is not still connecting. The caller must hold mu.
func (t *Tracker) tunnelIfNeeded(m *master) {
	if m == nil || t.isUsable(m) || m.reachedDirectly || m.relayAddr() != "" {
		return
	}
	connecting := m.downReason == "" && (m.firstWatchCtx.Err() == nil || m.acceptedAt.Load() != 0 || len(t.cfg.Dial) > 0)
	i := slices.IndexFunc(t.rotation, func(other *master) bool { return other.up && t.isConfigured(other) })
	if !connecting && i >= 0 {
		t.log.Debug("opening a tunnel", "addr", m.addr, "through", t.rotation[i].addr)
		m.reroute(t.rotation[i].addr)
		m.watchNow()
	}
}

// reroute replaces m's connections with tunnels through relayAddr, or with direct connections if
// relayAddr is empty. The caller must hold Tracker.mu.
func (m *master) reroute(relayAddr string) {
	if m.ctx.Err() != nil {
		return
	}
	m.relay.Store(&relayAddr)
	m.trustFailure.Store(nil)
	m.redial()
	m.bulk.close()
}

// probeOtherTunnels probes the masters that may have the same silent relay as hung. Their watch
// streams would otherwise not report a new leader. The caller must hold mu.
func (t *Tracker) probeOtherTunnels(hung *master) {
	for _, m := range t.rotation {
		if m != hung && tunnel.IsURL(m.relayAddr()) && m.probing.CompareAndSwap(false, true) {
			t.wg.Go(func() { m.probe(true) })
		}
	}
}

// DialMember connects to another port of a master, such as its HTTP address. Like a Tracker with
// the same configuration, it connects directly or through a tunnel.
func DialMember(ctx context.Context, cfg Config, addr string) (net.Conn, error) {
	var firstErr error
	if !OnlyURLs(cfg.Masters) {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
		if err == nil {
			return conn, nil
		}
		firstErr = err
	}
	tracker := &Tracker{cfg: cfg}
	var err error
	if tracker.outerTLS, err = newOuterTLSConfig(&cfg); err != nil {
		return nil, err
	}
	for _, relayAddr := range cfg.Masters {
		conn, err := tracker.openTunnel(ctx, relayAddr, addr, rand.Uint32())
		if err == nil {
			return conn, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, firstErr
}
