package leaderconn

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"

	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// A master is reached directly, or through a tunnel that the master at a configured address relays. If all configured
// addresses are URLs, every connection is a tunnel. Otherwise a learned address gets one when a call needs it, if it has never
// answered directly, and loses it when the tunnel breaks.

var errJWTNeedsClusterCA = errors.New("a JWT and a master's URL require the output of taskraft key ca in the CA file, because TLS passes through a proxy to the masters")

// OnlyURLs reports whether all of some masters' addresses are URLs.
func OnlyURLs(masters []string) bool {
	return len(masters) > 0 && !slices.ContainsFunc(masters, func(addr string) bool { return !tunnel.IsURL(addr) })
}

// newOuterTLSConfig returns the configuration for connections to URLs.
func newOuterTLSConfig(cfg *Config) (*tls.Config, error) {
	switch {
	case !slices.ContainsFunc(cfg.Masters, tunnel.IsURL):
		return nil, nil
	case cfg.Credentials == nil:
		return trust.StandardTLSConfig(cfg.CAFile)
	case cfg.Credentials.Pin() == trust.Pin{}:
		return nil, errJWTNeedsClusterCA
	}
	// Nothing but the party's own TLS passes through it, which verifies the master.
	return &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: true}, nil
}

// defaultRelay returns the address through which a master is reached until a call needs another: "" if there is none.
func (t *Tracker) defaultRelay(addr string) string {
	switch {
	case tunnel.IsURL(addr):
		return addr
	case OnlyURLs(t.cfg.Masters):
		return t.cfg.Masters[int(t.nextURL.Add(1))%len(t.cfg.Masters)]
	}
	return ""
}

// openTunnel connects to a master's address through the master at entry.
func (t *Tracker) openTunnel(ctx context.Context, relayAddr, to string) (net.Conn, error) {
	if to == relayAddr {
		to = ""
	}
	if tunnel.IsURL(relayAddr) {
		return tunnel.OverWebSocket(ctx, relayAddr, t.outerTLS, to)
	}
	t.mu.Lock()
	relay := t.masters[relayAddr]
	t.mu.Unlock()
	if relay == nil {
		relay = &master{tracker: t, addr: relayAddr}
	}
	return tunnel.OverGRPC(ctx, relay.dial, to)
}

// relayAddr returns the address through which m is reached: "" if there is none.
func (m *master) relayAddr() string {
	return *cmp.Or(m.relay.Load(), new(string))
}

// tunnelIfNeeded has m reached through a configured address, if that is the only way. Called with mu held.
func (t *Tracker) tunnelIfNeeded(m *master) {
	if m == nil || t.isUsable(m) || m.reachedDirectly || m.relayAddr() != "" {
		return
	}
	connecting := m.downReason == "" && (m.firstWatch.Err() == nil || m.acceptedAt.Load() != 0 || len(t.cfg.Dial) > 0)
	i := slices.IndexFunc(t.rotation, func(other *master) bool { return other.up && t.isConfigured(other) })
	if !connecting && i >= 0 {
		t.log.Debug("opening a tunnel", "addr", m.addr, "through", t.rotation[i].addr)
		m.reroute(t.rotation[i].addr)
		m.watchNow()
	}
}

// reroute replaces m's connections with those through entry, or with direct ones. Called with Tracker.mu held.
func (m *master) reroute(relayAddr string) {
	if m.ctx.Err() != nil {
		return
	}
	m.relay.Store(&relayAddr)
	m.trustFailure.Store(nil)
	m.redial()
	m.bulk.close()
}

// DialMember connects to another port of a master, such as its HTTP address, as a Follower with this configuration
// would: directly, or through a tunnel.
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
		conn, err := tracker.openTunnel(ctx, relayAddr, addr)
		if err == nil {
			return conn, nil
		}
		firstErr = cmp.Or(firstErr, err)
	}
	return nil, firstErr
}
