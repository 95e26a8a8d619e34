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

// outerTLS returns the configuration for connections to URLs.
func outerTLS(cfg *Config) (*tls.Config, error) {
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

// usualEntry returns the address through which a master is reached until a call needs another: "" if there is none.
func (f *Tracker) usualEntry(addr string) string {
	switch {
	case tunnel.IsURL(addr):
		return addr
	case OnlyURLs(f.cfg.Masters):
		return f.cfg.Masters[int(f.nextURL.Add(1))%len(f.cfg.Masters)]
	}
	return ""
}

// openTunnel connects to a master's address through the master at entry.
func (f *Tracker) openTunnel(ctx context.Context, entry, to string) (net.Conn, error) {
	if to == entry {
		to = ""
	}
	if tunnel.IsURL(entry) {
		return tunnel.OverWebSocket(ctx, entry, f.outerTLS, to)
	}
	f.mu.Lock()
	relay := f.masters[entry]
	f.mu.Unlock()
	if relay == nil {
		relay = &master{f: f, addr: entry}
	}
	return tunnel.OverGRPC(ctx, relay.dial, to)
}

// entryAddr returns the address through which m is reached: "" if there is none.
func (m *master) entryAddr() string {
	return *cmp.Or(m.entry.Load(), new(string))
}

// needTunnel has m reached through a configured address, if that is the only way. Called with mu held.
func (f *Tracker) needTunnel(m *master) {
	if m == nil || f.usable(m) || m.answeredDirectly || m.entryAddr() != "" {
		return
	}
	connecting := m.why == "" && (m.introducing.Err() == nil || m.accepted.Load() != 0 || len(f.cfg.Dial) > 0)
	i := slices.IndexFunc(f.order, func(other *master) bool { return other.up && f.configured(other) })
	if !connecting && i >= 0 {
		f.log.Debug("opening a tunnel", "addr", m.addr, "through", f.order[i].addr)
		m.reroute(f.order[i].addr)
		m.watchNow()
	}
}

// reroute replaces m's connections with those through entry, or with direct ones. Called with Tracker.mu held.
func (m *master) reroute(entry string) {
	if m.ctx.Err() != nil {
		return
	}
	m.entry.Store(&entry)
	m.barred.Store(nil)
	m.redial()
	m.bulk.close()
}

// DialMember connects to another port of a master, such as its HTTP address, as a Follower with this configuration
// would: directly, or through a tunnel.
func DialMember(ctx context.Context, cfg Config, addr string) (net.Conn, error) {
	var failure error
	if !OnlyURLs(cfg.Masters) {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
		if err == nil {
			return conn, nil
		}
		failure = err
	}
	f := &Tracker{cfg: cfg}
	var err error
	if f.outerTLS, err = outerTLS(&cfg); err != nil {
		return nil, err
	}
	for _, entry := range cfg.Masters {
		conn, err := f.openTunnel(ctx, entry, addr)
		if err == nil {
			return conn, nil
		}
		failure = cmp.Or(failure, err)
	}
	return nil, failure
}
