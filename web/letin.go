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
	"github.com/taskraft/taskraft/web/debug"
	"github.com/taskraft/taskraft/web/problem"
)

// tokenCatchUpTimeout is how long a request with a token that is not known here waits for this master to
// catch up. A caller that knows only this master is better served by a delay than by a 503.
const tokenCatchUpTimeout = 2 * time.Second

type connKey struct{}

// withConn keeps a connection where its requests find who is at its other end. Their context ends
// if the gate's budget evicts the connection.
func withConn(ctx context.Context, c net.Conn) context.Context {
	if c, ok := c.(*limitedConn); ok && c.accepted != nil {
		ctx, cancel := context.WithCancel(ctx)
		c.accepted.OnEvict(cancel)
		return context.WithValue(ctx, connKey{}, c)
	}
	return ctx
}

// authenticate finds out who makes a request, and returns the request with its caller. Those that are
// refused it answers, and returns nil.
func (g *requestGuard) authenticate(w http.ResponseWriter, r *http.Request) *http.Request {
	presented := auth.CallCredentials{Authorization: r.Header.Values("Authorization"), Addr: parsePeerAddr(r.RemoteAddr)}
	c, hasClusterKey := r.Context().Value(connKey{}).(*limitedConn)
	plaintextRejected := false
	if hasClusterKey {
		conn := c.accepted.State()
		r.TLS, plaintextRejected = conn.TLS(), conn.Refused()
		presented.Addr = conn.RemoteAddr() // behind a tunnel it is known only after the handshake
		r.RemoteAddr = presented.Addr.String()
		c.wantsTunnel = r.URL.Path == tunnel.Path
		presented.Secure, presented.Who = r.TLS != nil, conn.Identity()
		if presented.Who.Role == trust.Master { // it has let the request in, and says where from
			presented.Forwarded = true
			if from := r.Header.Get("X-Forwarded-For"); from != "" {
				r.RemoteAddr, presented.Addr = from, parsePeerAddr(from)
			}
			if r.Header.Get(auth.AnonymousHeader) != "" { // that master may not know of the lock yet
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
		presented.Session = "" // where nobody has to log in, a login that has ended is none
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

// prepareAnonymous prepares a request that needs no credential and has none. It answers one whose body is
// too large, and returns nil. c is nil without a cluster key.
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

// reject answers a request that is not let in, or whose caller may not make it. People get a page on
// which they can log in; that they come to it without a token is nothing to report.
func (g *requestGuard) reject(w http.ResponseWriter, r *http.Request, status int, err error) {
	p := problem.Problem{Status: status, Detail: err.Error()}
	if rejection, ok := errors.AsType[*auth.Rejection](err); ok {
		if p.Reason = rejection.Reason; p.Reason == reason.NoLeader {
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

// wantsHTMLPage reports whether a browser will show the answer to somebody.
func wantsHTMLPage(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, "/ui/") && strings.Contains(r.Header.Get("Accept"), "text/html")
}

// isPublicPath reports whether a path answers who has no token: balancers and supervisors ask
// whether a master lives, and nothing there tells of the cluster.
func isPublicPath(path string) bool {
	switch path {
	case tunnel.Path: // the caller authenticates inside
		return true
	case "/", "/ui", "/livez", "/readyz", "/openapi.json", "/openapi3.json", "/ui/login", "/ui/login/sso", "/ui/login/callback", "/ui/login/cli", "/ui/logout":
		return true
	}
	return strings.HasPrefix(path, "/ui/static/")
}

// authorize returns a request that lasts as long as its caller has the role for it, if it is for the
// dashboard, the metrics or /debug/. One of a browser that has logged in lasts as long as the login.
// Others it returns as they are; the API judges them. The caller of authorize calls end.
func (g *requestGuard) authorize(w http.ResponseWriter, r *http.Request) (_ *http.Request, release func()) {
	caller := auth.FromContext(r.Context())
	role, queue, needed := requiredRole(r)
	checkRole := caller != nil && caller.Token != nil && needed
	if !checkRole && (caller == nil || !caller.HasBrowserSession()) {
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

// requiredRole returns the role that a request needs and where, if it needs one. The dashboard filters its
// pages by their viewer, and the API judges the requests of its forms.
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

// parsePeerAddr reads IP:PORT, or an IP address alone.
func parsePeerAddr(s string) net.Addr {
	if addrPort, err := netip.ParseAddrPort(s); err == nil {
		return net.TCPAddrFromAddrPort(addrPort)
	}
	if ip, err := netip.ParseAddr(s); err == nil {
		return &net.IPAddr{IP: ip.AsSlice(), Zone: ip.Zone()}
	}
	return nil
}
