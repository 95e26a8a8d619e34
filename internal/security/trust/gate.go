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

// handshakeTimeout bounds a handshake of TLS, from the first byte on.
const handshakeTimeout = 5 * time.Second

// maxPlaintextPeers bounds the memory of who spoke plain text; plaintextPeerTTL is how long it lasts.
const (
	maxPlaintextPeers = 1024
	plaintextPeerTTL  = 24 * time.Hour
)

// Negotiator decides at a master's ports, and when it calls others, between TLS and plain text.
// A locked cluster speaks TLS alone. One that is not locked, because it was formed without a
// key or was unlocked, speaks TLS with who does, which the first byte shows, and plain text
// with others. A nil Gate is that of a master without a key: plain text alone.
type Negotiator struct {
	*Credentials
	budget *preauth.Budget

	mu              sync.Mutex
	hasToken        func(Pin) bool // whether the cluster has one with this id
	locked          bool
	strict          bool               // plain text is refused even though the cluster is not locked
	unauthenticated map[*Conn]struct{} // whose other side has not proved to have the key
	plaintextSeen   map[plaintextPeerKey]time.Time
}

type plaintextPeerKey struct {
	host     string
	service  Service
	outbound bool // this master called
}

// NewNegotiator returns a gate that is locked. strict keeps plain text out for good.
func NewNegotiator(p *Credentials, strict bool) *Negotiator {
	return &Negotiator{
		Credentials: p, budget: preauth.NewBudget(preauth.MaxBytes, math.MaxInt),
		locked: true, strict: strict, unauthenticated: map[*Conn]struct{}{}, plaintextSeen: map[plaintextPeerKey]time.Time{},
	}
}

// SetPublicCert has callers who do not name the cluster see a certificate of the operator's, before the gate
// is used.
func (n *Negotiator) SetPublicCert(c *Public) { n.publicCert = c }

// Public returns the certificate of Show, nil if there is none.
func (n *Negotiator) Public() *Public {
	if n == nil {
		return nil
	}
	return n.publicCert
}

// HasCertFor reports whether one of the certificates that the gate shows is for a host.
func (n *Negotiator) HasCertFor(host string) bool {
	if n == nil {
		return false
	}
	if pin, ok := strings.CutSuffix(host, serverNameSuffix); ok {
		n.Credentials.mu.Lock()
		defer n.Credentials.mu.Unlock()
		return slices.ContainsFunc(n.current.keys, func(k *Key) bool { return k.pin.String() == pin })
	}
	return n.publicCert != nil && n.publicCert.certificate().Leaf.VerifyHostname(host) == nil
}

// SetTokenLookup says how the gate finds out whether the cluster has a token with an id.
func (n *Negotiator) SetTokenLookup(hasToken func(id Pin) bool) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.hasToken = hasToken
}

// WatchFiles has the gate use what the files of its party and of its public certificate have, until ctx
// ends.
func (n *Negotiator) WatchFiles(ctx context.Context, log *slog.Logger) {
	if n == nil {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { n.publicCert.watchFiles(ctx, log) })
	n.Credentials.WatchFiles(ctx, log)
	wg.Wait()
}

// recognizes reports whether a proved identity is one of this cluster's.
func (n *Negotiator) recognizes(peer Identity) bool {
	if peer.Role != Holder {
		return peer.Role != ""
	}
	n.mu.Lock()
	hasToken := n.hasToken
	n.mu.Unlock()
	return hasToken != nil && hasToken(peer.Token)
}

// SetLocked says whether the cluster is locked. A change ends all connections in plain text, and
// those with TLS whose other side showed no certificate: some may be no longer, such as a
// browser's that follows events, and others were let in only to be told so and now may try again.
func (n *Negotiator) SetLocked(locked bool) {
	if n == nil {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	wasAllowed := n.allowsPlaintextLocked()
	n.locked = locked
	if n.allowsPlaintextLocked() != wasAllowed {
		for c := range n.unauthenticated {
			c.raw.Close()
		}
		clear(n.unauthenticated)
	}
}

// AllowsPlaintext reports whether plain text is spoken here.
func (n *Negotiator) AllowsPlaintext() bool {
	if n == nil {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.allowsPlaintextLocked()
}

func (n *Negotiator) allowsPlaintextLocked() bool { return !n.locked && !n.strict }

// IsStrict reports whether plain text is refused even in a cluster that is not locked.
func (n *Negotiator) IsStrict() bool { return n.strict }

// PlaintextPeer is who spoke plain text with a master, and when last.
type PlaintextPeer struct {
	Host    string // without a port
	Service Service
	Called  bool // the master called, as it does with push workers and other masters
	Last    time.Time
}

// PlaintextPeers returns who spoke plain text within the last day, the latest first.
func (n *Negotiator) PlaintextPeers() []PlaintextPeer {
	if n == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	var out []PlaintextPeer
	for k, last := range n.plaintextSeen {
		if time.Since(last) < plaintextPeerTTL {
			out = append(out, PlaintextPeer{k.host, k.service, k.outbound, last})
		}
	}
	slices.SortFunc(out, func(a, b PlaintextPeer) int { return cmp.Or(b.Last.Compare(a.Last), cmp.Compare(a.Host, b.Host)) })
	return out
}

// admitPlaintext registers a connection in plain text, and reports whether there may be one.
func (n *Negotiator) admitPlaintext(c *Conn, outbound bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unauthenticated[c] = struct{}{}
	if !n.allowsPlaintextLocked() {
		return false
	}
	host, _, err := net.SplitHostPort(c.raw.RemoteAddr().String())
	if err != nil {
		host = c.raw.RemoteAddr().String()
	}
	k := plaintextPeerKey{host, c.service, outbound}
	if _, known := n.plaintextSeen[k]; !known && len(n.plaintextSeen) >= maxPlaintextPeers {
		for old := range n.plaintextSeen { // any: the list is long enough to act on
			delete(n.plaintextSeen, old)
			break
		}
	}
	n.plaintextSeen[k] = time.Now()
	return true
}

// trackUnauthenticated registers a connection with TLS that ends with a change of the lock.
func (n *Negotiator) trackUnauthenticated(c *Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unauthenticated[c] = struct{}{}
}

func (n *Negotiator) untrackUnauthenticated(c *Conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.unauthenticated, c)
}

// Dial has dial connect to a service of another master, and speaks TLS there. An unlocked
// cluster speaks plain text with who hangs up on TLS; one that does not answer is not asked twice.
func (n *Negotiator) Dial(ctx context.Context, to Service, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	return n.dial(ctx, to, dial, requireClusterKey)
}

// DialWorker is Dial for a push worker, which has the cluster key or a token that the cluster knows.
// The connection is a *Conn, but for a nil Gate.
func (n *Negotiator) DialWorker(ctx context.Context, dial func(context.Context) (net.Conn, error)) (net.Conn, error) {
	return n.dial(ctx, GRPC, dial, func(peer Identity) error {
		if peer.Role != Holder {
			return requireClusterKey(peer)
		}
		if !n.recognizes(peer) {
			return errors.New("it has a token that this cluster does not know")
		}
		return nil
	})
}

func (n *Negotiator) dial(ctx context.Context, to Service, dial func(context.Context) (net.Conn, error), accept func(Identity) error) (net.Conn, error) {
	raw, err := dial(ctx)
	if err != nil || n == nil {
		return raw, err
	}
	c, err := n.secure(ctx, to, raw, accept)
	switch {
	case err == nil:
		return c, nil
	case ctx.Err() != nil || !isPlaintextPeerError(err) || !n.AllowsPlaintext():
		return nil, err
	}
	if raw, err = dial(ctx); err != nil {
		return nil, err
	}
	plain := &Conn{Conn: raw, raw: raw, negotiator: n, service: to}
	if !n.admitPlaintext(plain, true) {
		plain.Close()
		return nil, errPlaintext
	}
	return plain, nil
}

// isPlaintextPeerError reports whether a handshake ended as one does with who knows no TLS: it hangs
// up, or what it says is none.
func isPlaintextPeerError(err error) bool {
	return isNotTLS(err) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE)
}
