package web

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/taskraft/taskraft/fsm/rights"
	"github.com/taskraft/taskraft/internal/calls/tunnel"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/debug"
	"github.com/taskraft/taskraft/server/web/problem"
)

// tokenCatchUpTimeout is how long a request with an unknown token waits for this master to catch up
// with the log. For a caller that knows only this master, a delay is better than a 503.
const tokenCatchUpTimeout = 2 * time.Second

type connKey struct{}

// withConn is the server's ConnContext hook. If there is a cluster key, it stores the connection in
// the context, so that requests can find the peer's identity. The context is cancelled if the
// connection is evicted to limit the memory of unauthenticated connections.
func withConn(ctx context.Context, c net.Conn) context.Context {
	if c, ok := c.(*limitedConn); ok && c.accepted != nil {
		ctx, cancel := context.WithCancel(ctx)
		c.accepted.OnEvict(cancel)
		return context.WithValue(ctx, connKey{}, c)
	}
	return ctx
}

// authenticate identifies the caller, and returns the request with the caller in its context. A
// request for a public path needs no caller. If authenticate rejects the request, it writes a
// response or closes the connection, and returns nil.
func (g *requestGuard) authenticate(w http.ResponseWriter, r *http.Request) *http.Request {
	presented := auth.CallCredentials{Authorization: r.Header.Values("Authorization"), Addr: parsePeerAddr(r.RemoteAddr)}
	c, hasClusterKey := r.Context().Value(connKey{}).(*limitedConn)
	plaintextRejected := false
	if hasClusterKey {
		conn := c.accepted.State()
		r.TLS, plaintextRejected = conn.TLS(), conn.Refused()
		// If another master relays the connection, the client's address is known only after the
		// handshake.
		presented.Addr = conn.RemoteAddr()
		r.RemoteAddr = presented.Addr.String()
		c.wantsTunnel = r.URL.Path == tunnel.Path
		presented.Secure, presented.Who = r.TLS != nil, conn.Identity()
		if presented.Who.Role == trust.Master { // Another master has admitted and forwarded the request, so trust its headers about the client.
			presented.Forwarded = true
			if from := r.Header.Get("X-Forwarded-For"); from != "" {
				r.RemoteAddr, presented.Addr = from, parsePeerAddr(from)
			}
			if r.Header.Get(auth.AnonymousHeader) != "" { // The client has no credential. Check it again, because the other master may not know yet that the cluster is locked.
				presented.Who = trust.Identity{}
			}
			presented.Session = r.Header.Get(auth.PassHeader)
		} else if presented.Secure && presented.Who.Role == "" && len(r.Header["Cookie"]) > 0 {
			if cookie, err := r.Cookie(auth.SessionCookie(g.clusterID())); err == nil {
				presented.Session = cookie.Value
			}
		}
	}
	wait := tokenCatchUpTimeout
	if isPublicPath(r.URL.Path) {
		wait = 0
	}
	caller, err := g.callers.IdentifyWithin(presented, wait)
	if err != nil && presented.Session != "" && !presented.Forwarded {
		// Try again without the rejected session cookie, so that an expired login does not lock a
		// browser out of a cluster that requires no login.
		presented.Session = ""
		if fallback, fallbackErr := g.callers.Identify(presented); fallbackErr == nil {
			caller, err = fallback, nil
		}
	}
	if err != nil && hasClusterKey {
		c.markAnonymous(r)
	}
	switch {
	case plaintextRejected && (err == nil || len(presented.Authorization) == 0):
		g.reject(w, r, http.StatusForbidden, &auth.Rejection{Reason: reason.TLSOnly, Message: "this cluster requires TLS: use https://"})
		return nil
	case err != nil && !plaintextRejected && isPublicPath(r.URL.Path):
		return prepareAnonymous(w, r, c)
	case err != nil:
		if !auth.IsTemporary(err) {
			w.Header().Set("WWW-Authenticate", "Bearer")
		}
		g.reject(w, r, http.StatusUnauthorized, err)
		return nil
	case hasClusterKey && !c.markAuthenticated():
		c.Close()
		return nil
	}
	return r.WithContext(auth.NewContext(r.Context(), caller))
}

// prepareAnonymous limits the body of a request that neither needs nor has a credential. If the
// declared body is too large, it writes a response and returns nil. c is nil if there is no cluster
// key.
func prepareAnonymous(w http.ResponseWriter, r *http.Request, c *limitedConn) *http.Request {
	if c == nil {
		return r
	}
	if r.ContentLength > maxAnonymousBodyBytes {
		problem.Write(w, problem.Problem{
			Status: http.StatusRequestEntityTooLarge, Reason: reason.BodyTooLarge,
			Detail: "without a credential, a body may have at most " + strconv.Itoa(maxAnonymousBodyBytes) + " bytes",
		})
		return nil
	}
	r = r.WithContext(trust.WithAnonymous(r.Context(), c.accepted.State()))
	r.Body = http.MaxBytesReader(w, r.Body, maxAnonymousBodyBytes)
	return r
}

// reject responds to a request that has failed authentication or authorization, and reports the
// rejection. A browser gets the login page instead of a problem document. A browser that merely has
// no credential yet is not reported.
func (g *requestGuard) reject(w http.ResponseWriter, r *http.Request, status int, err error) {
	p := problem.Problem{Status: status, Detail: err.Error()}
	if rejection, ok := errors.AsType[*auth.Rejection](err); ok {
		p.Reason = rejection.Reason
		if p.Reason == reason.NoLeader {
			p.Status, p.RetryAfter = http.StatusServiceUnavailable, time.Second
		}
		if rejection.Token != "" {
			p.Metadata = map[string]string{"token": rejection.Token}
		}
	}
	showPage := r.TLS != nil && wantsHTMLPage(r)
	if showPage && !g.isAllowedHost(r) {
		writeWrongHost(w, r)
		return
	}
	if !showPage || p.Reason != reason.NoClusterKey {
		g.callers.AuditRejection(r.Method+" "+r.URL.Path, r.RemoteAddr, err)
	}
	if showPage {
		g.serveLoginPage(w, r, p)
		return
	}
	problem.Write(w, p)
}

// wantsHTMLPage reports whether the request is a browser's navigation to a dashboard page.
func wantsHTMLPage(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, "/ui/") && strings.Contains(r.Header.Get("Accept"), "text/html")
}

// isPublicPath reports whether a path is served without a credential. Load balancers and
// supervisors need the health checks, and browsers need the login pages. None of these paths
// reveals anything about the cluster.
func isPublicPath(path string) bool {
	switch path {
	// This path opens a tunnel, a relayed connection to another master. The client authenticates
	// over that connection.
	case tunnel.Path:
		return true
	case "/", "/ui", "/livez", "/readyz", "/openapi.json", "/openapi3.json", "/ui/login", "/ui/login/sso", "/ui/login/callback", "/ui/login/cli", "/ui/logout":
		return true
	}
	return strings.HasPrefix(path, "/ui/static/")
}

// authorize checks a token's role for the dashboard, the metrics and /debug/, and returns the
// request with a context that is cancelled when the token loses that role. The context of a GET
// request from a logged-in browser is also cancelled when the login expires or is revoked. Other
// requests are returned unchanged, because the API authorizes them. Cancelling a change here would
// lose the leader's response to it.
//
// The caller must call release when the request has finished. If authorize rejects the request, it
// writes the response and returns nil for both results.
func (g *requestGuard) authorize(w http.ResponseWriter, r *http.Request) (_ *http.Request, release func()) {
	caller := auth.FromContext(r.Context())
	role, queue, needed := requiredRole(r)
	checkRole := caller != nil && caller.Token != nil && needed
	if !checkRole && (caller == nil || !caller.HasBrowserSession() || r.Method != http.MethodGet) {
		return r, func() {}
	}
	ctx, call, err := g.callers.Begin(r.Context(), caller)
	if err != nil {
		g.reject(w, r, http.StatusUnauthorized, err)
		return nil, nil
	}
	if checkRole {
		if err := call.Authorize(func() error { return call.Want(role, queue) }); err != nil {
			call.End()
			g.reject(w, r, http.StatusForbidden, err)
			return nil, nil
		}
	}
	return r.WithContext(auth.NewContext(ctx, call.Caller())), call.End
}

// requiredRole returns the role that a request requires, and the queues on which it requires it.
// needed is false if the guard checks no role. The dashboard also filters each page for its viewer,
// and the API authorizes the requests of the dashboard's forms.
func requiredRole(r *http.Request) (role rights.Role, queue string, needed bool) {
	path := r.URL.Path
	switch {
	case strings.HasPrefix(path, debug.Prefix):
		return rights.Admin, auth.AllQueues, true
	case path == "/metrics":
		return rights.Watch, auth.AllQueues, true
	}
	return rights.Watch, auth.AnyQueue, r.Method != http.MethodPost && strings.HasPrefix(path, "/ui/") && !isPublicPath(path)
}

// parsePeerAddr parses IP:PORT or a bare IP address. It returns nil for anything else.
func parsePeerAddr(s string) net.Addr {
	if addrPort, err := netip.ParseAddrPort(s); err == nil {
		return net.TCPAddrFromAddrPort(addrPort)
	}
	if ip, err := netip.ParseAddr(s); err == nil {
		return &net.IPAddr{IP: ip.AsSlice(), Zone: ip.Zone()}
	}
	return nil
}
