package trust

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/taskraft/taskraft/internal/security/preauth"
)

// handshakeWithin bounds a handshake of TLS, from the first byte on.
const handshakeWithin = 5 * time.Second

// maxPlain bounds the memory of who spoke plain text; plainMemory is how long it lasts.
const (
	maxPlain    = 1024
	plainMemory = 24 * time.Hour
)

// Negotiator decides at a master's ports, and when it calls others, between TLS and plain text.
// A locked cluster speaks TLS alone. One that is not locked, because it was formed without a
// key or was unlocked, speaks TLS with who does, which the first byte shows, and plain text
// with others. A nil Gate is that of a master without a key: plain text alone.
type Negotiator struct {
	*Credentials
	budget *preauth.Budget

	mu     sync.Mutex
	tokens func(Pin) bool // whether the cluster has one with this id
	locked bool
	strict bool               // plain text is refused even though the cluster is not locked
	open   map[*Conn]struct{} // whose other side has not proved to have the key
	spoke  map[plainKey]time.Time
}

type plainKey struct {
	host    string
	service Service
	called  bool // this master called
}

// NewNegotiator returns a gate that is locked. strict keeps plain text out for good.
func NewNegotiator(p *Credentials, strict bool) *Negotiator {
	return &Negotiator{
		Credentials: p, budget: preauth.NewBudget(preauth.MaxBytes, math.MaxInt),
		locked: true, strict: strict, open: map[*Conn]struct{}{}, spoke: map[plainKey]time.Time{},
	}
}

// SetPublicCert has callers who do not name the cluster see a certificate of the operator's, before the gate
// is used.
func (g *Negotiator) SetPublicCert(c *Public) { g.public = c }

// Public returns the certificate of Show, nil if there is none.
func (g *Negotiator) Public() *Public {
	if g == nil {
		return nil
	}
	return g.public
}

// HasCertFor reports whether one of the certificates that the gate shows is for a host.
func (g *Negotiator) HasCertFor(host string) bool {
	if g == nil {
		return false
	}
	if pin, ok := strings.CutSuffix(host, zone); ok {
		g.Credentials.mu.Lock()
		defer g.Credentials.mu.Unlock()
		return slices.ContainsFunc(g.has.keys, func(k *Key) bool { return k.pin.String() == pin })
	}
	return g.public != nil && g.public.certificate().Leaf.VerifyHostname(host) == nil
}

// SetTokenLookup says how the gate finds out whether the cluster has a token with an id.
func (g *Negotiator) SetTokenLookup(has func(id Pin) bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.tokens = has
}

// WatchFiles has the gate use what the files of its party and of its public certificate have, until ctx
// ends.
func (g *Negotiator) WatchFiles(ctx context.Context, log *slog.Logger) {
	if g == nil {
		return
	}
	var both sync.WaitGroup
	both.Go(func() { g.public.follow(ctx, log) })
	g.Credentials.WatchFiles(ctx, log)
	both.Wait()
}

// knows reports whether a proved identity is one of this cluster's.
func (g *Negotiator) knows(who Identity) bool {
	if who.Role != Holder {
		return who.Role != ""
	}
	g.mu.Lock()
	has := g.tokens
	g.mu.Unlock()
	return has != nil && has(who.Token)
}

// SetLocked says whether the cluster is locked. A change ends all connections in plain text, and
// those with TLS whose other side showed no certificate: some may be no longer, such as a
// browser's that follows events, and others were let in only to be told so and now may try again.
func (g *Negotiator) SetLocked(on bool) {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	was := g.plain()
	g.locked = on
	if g.plain() != was {
		for c := range g.open {
			c.raw.Close()
		}
		clear(g.open)
	}
}

// AllowsPlaintext reports whether plain text is spoken here.
func (g *Negotiator) AllowsPlaintext() bool {
	if g == nil {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.plain()
}

func (g *Negotiator) plain() bool { return !g.locked && !g.strict }

// IsStrict reports whether plain text is refused even in a cluster that is not locked.
func (g *Negotiator) IsStrict() bool { return g.strict }

// PlaintextPeer is who spoke plain text with a master, and when last.
type PlaintextPeer struct {
	Host    string // without a port
	Service Service
	Called  bool // the master called, as it does with push workers and other masters
	Last    time.Time
}

// PlaintextPeers returns who spoke plain text within the last day, the latest first.
func (g *Negotiator) PlaintextPeers() []PlaintextPeer {
	if g == nil {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []PlaintextPeer
	for k, last := range g.spoke {
		if time.Since(last) < plainMemory {
			out = append(out, PlaintextPeer{k.host, k.service, k.called, last})
		}
	}
	slices.SortFunc(out, func(a, b PlaintextPeer) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Host, b.Host)) })
	return out
}

// admit registers a connection in plain text, and reports whether there may be one.
func (g *Negotiator) admit(c *Conn, called bool) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open[c] = struct{}{}
	if !g.plain() {
		return false
	}
	host, _, err := net.SplitHostPort(c.raw.RemoteAddr().String())
	if err != nil {
		host = c.raw.RemoteAddr().String()
	}
	k := plainKey{host, c.service, called}
	if _, known := g.spoke[k]; !known && len(g.spoke) >= maxPlain {
		for old := range g.spoke { // any: the list is long enough to act on
			delete(g.spoke, old)
			break
		}
	}
	g.spoke[k] = time.Now()
	return true
}

// remember registers a connection with TLS that ends with a change of the lock.
func (g *Negotiator) remember(c *Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open[c] = struct{}{}
}

func (g *Negotiator) forget(c *Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.open, c)
}

// Dial has dial connect to a service of another master, and speaks TLS there. An unlocked
// cluster speaks plain text with who hangs up on TLS; one that does not answer is not asked twice.
func (g *Negotiator) Dial(ctx context.Context, to Service, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	return g.dial(ctx, to, dial, keyHolder)
}

// DialWorker is Dial for a push worker, which has the cluster key or a token that the cluster knows.
// The connection is a *Conn, but for a nil Gate.
func (g *Negotiator) DialWorker(ctx context.Context, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	return g.dial(ctx, GRPC, dial, func(who Identity) error {
		if who.Role != Holder {
			return keyHolder(who)
		}
		if !g.knows(who) {
			return errors.New("it has a token that this cluster does not know")
		}
		return nil
	})
}

func (g *Negotiator) dial(ctx context.Context, to Service, dial func(context.Context) (net.Conn, error), accept func(Identity) error) (net.Conn, error) {
	raw, err := dial(ctx)
	if err != nil || g == nil {
		return raw, err
	}
	c, err := g.secure(ctx, to, raw, accept)
	switch {
	case err == nil:
		return c, nil
	case ctx.Err() != nil || !speaksPlain(err) || !g.AllowsPlaintext():
		return nil, err
	}
	if raw, err = dial(ctx); err != nil {
		return nil, err
	}
	plain := &Conn{Conn: raw, raw: raw, gate: g, service: to}
	if !g.admit(plain, true) {
		plain.Close()
		return nil, errPlain
	}
	return plain, nil
}

// speaksPlain reports whether a handshake ended as one does with who knows no TLS: it hangs
// up, or what it says is none.
func speaksPlain(err error) bool {
	return notTLS(err) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
