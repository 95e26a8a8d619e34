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

// catchUpWithin is how long a request with a token that is not known here waits for this master to
// catch up. A caller that knows only this master is better served by a delay than by a 503.
const catchUpWithin = 2 * time.Second

type connKey struct{}

// withConn keeps a connection where its requests find who is at its other end. Their context ends
// if the gate's budget evicts the connection.
func withConn(ctx context.Context, c net.Conn) context.Context {
	if c, ok := c.(*counted); ok && c.caller != nil {
		ctx, cancel := context.WithCancel(ctx)
		c.caller.OnEvict(cancel)
		return context.WithValue(ctx, connKey{}, c)
	}
	return ctx
}

// letIn finds out who makes a request, and returns the request with its caller. Those that are
// refused it answers, and returns nil.
func (g *guard) letIn(w http.ResponseWriter, r *http.Request) *http.Request {
	shown := auth.CallCredentials{Authorization: r.Header.Values("Authorization"), Addr: peerOf(r.RemoteAddr)}
	c, keyed := r.Context().Value(connKey{}).(*counted)
	refused := false
	if keyed {
		conn := c.caller.State()
		r.TLS, refused = conn.TLS(), conn.Refused()
		shown.Addr = conn.RemoteAddr() // behind a tunnel it is known only after the handshake
		r.RemoteAddr = shown.Addr.String()
		c.asksForTunnel = r.URL.Path == tunnel.Path
		shown.Secure, shown.Who = r.TLS != nil, conn.Identity()
		if shown.Who.Role == trust.Master { // it has let the request in, and says where from
			shown.Forwarded = true
			if from := r.Header.Get("X-Forwarded-For"); from != "" {
				r.RemoteAddr, shown.Addr = from, peerOf(from)
			}
			if r.Header.Get(auth.AnonymousHeader) != "" { // that master may not know of the lock yet
				shown.Who = trust.Identity{}
			}
			shown.Session = r.Header.Get(auth.PassHeader)
		} else if shown.Secure && shown.Who.Role == "" && len(r.Header["Cookie"]) > 0 {
			if cookie, err := r.Cookie(auth.SessionCookie(g.cluster())); err == nil {
				shown.Session = cookie.Value
			}
		}
	}
	wait := catchUpWithin
	if forAnybody(r.URL.Path) {
		wait = 0
	}
	caller, err := g.callers.IdentifyWithin(shown, wait)
	if err != nil && shown.Session != "" && !shown.Forwarded {
		shown.Session = "" // where nobody has to log in, a login that has ended is none
		if other, none := g.callers.Identify(shown); none == nil {
			caller, err = other, nil
		}
	}
	if err != nil && keyed {
		c.markAnonymous(r)
	}
	switch {
	case refused && (err == nil || len(shown.Authorization) == 0):
		g.refuse(w, r, http.StatusForbidden, &auth.Rejection{Reason: reason.TLSOnly, Message: "this cluster requires TLS: use https://"})
		return nil
	case err != nil && !refused && forAnybody(r.URL.Path):
		return anonymousRequest(w, r, c)
	case err != nil:
		if !auth.IsTemporary(err) {
			w.Header().Set("WWW-Authenticate", "Bearer")
		}
		g.refuse(w, r, http.StatusUnauthorized, err)
		return nil
	case keyed && !c.markAuthenticated():
		c.Close()
		return nil
	}
	return r.WithContext(auth.NewContext(r.Context(), caller))
}

// anonymousRequest prepares a request that needs no credential and has none. It answers one whose body is
// too large, and returns nil. c is nil without a cluster key.
func anonymousRequest(w http.ResponseWriter, r *http.Request, c *counted) *http.Request {
	if c == nil {
		return r
	}
	if r.ContentLength > maxAnonymousBody {
		problem.Write(w, problem.Problem{
			Status: http.StatusRequestEntityTooLarge, Reason: reason.BodyTooLarge,
			Detail: "without a credential, a body may have at most " + strconv.Itoa(maxAnonymousBody) + " bytes",
		})
		return nil
	}
	r = r.WithContext(trust.WithAnonymous(r.Context(), c.caller.State()))
	r.Body = http.MaxBytesReader(w, r.Body, maxAnonymousBody)
	return r
}

// refuse answers a request that is not let in, or whose caller may not make it. People get a page on
// which they can log in; that they come to it without a token is nothing to report.
func (g *guard) refuse(w http.ResponseWriter, r *http.Request, status int, err error) {
	p := problem.Problem{Status: status, Detail: err.Error()}
	if why, ok := errors.AsType[*auth.Rejection](err); ok {
		if p.Reason = why.Reason; p.Reason == reason.NoLeader {
			p.Status, p.RetryAfter = http.StatusServiceUnavailable, time.Second
		}
		if why.Token != "" {
			p.Metadata = map[string]string{"token": why.Token}
		}
	}
	page := r.TLS != nil && wantsPage(r)
	if page && !g.knows(r) {
		wrongHost(w, r)
		return
	}
	if !page || p.Reason != reason.NoClusterKey {
		g.callers.AuditRejection(r.Method+" "+r.URL.Path, r.RemoteAddr, err)
	}
	if page {
		g.askToLogIn(w, r, p)
		return
	}
	problem.Write(w, p)
}

// wantsPage reports whether a browser will show the answer to somebody.
func wantsPage(r *http.Request) bool {
	return strings.HasPrefix(r.URL.Path, "/ui/") && strings.Contains(r.Header.Get("Accept"), "text/html")
}

// forAnybody reports whether a path answers who has no token: balancers and supervisors ask
// whether a master lives, and nothing there tells of the cluster.
func forAnybody(path string) bool {
	switch path {
	case tunnel.Path: // the caller authenticates inside
		return true
	case "/", "/ui", "/livez", "/readyz", "/openapi.json", "/openapi3.json", "/ui/login", "/ui/login/sso", "/ui/login/callback", "/ui/login/cli", "/ui/logout":
		return true
	}
	return strings.HasPrefix(path, "/ui/static/")
}

// mayLook returns a request that lasts as long as its caller has the role for it, if it is for the
// dashboard, the metrics or /debug/. One of a browser that has logged in lasts as long as the login.
// Others it returns as they are; the API judges them. The caller of mayLook calls end.
func (g *guard) mayLook(w http.ResponseWriter, r *http.Request) (_ *http.Request, end func()) {
	caller := auth.FromContext(r.Context())
	role, queue, needed := roleFor(r)
	looks := caller != nil && caller.Token != nil && needed
	if !looks && (caller == nil || !caller.HasBrowserSession()) {
		return r, func() {}
	}
	ctx, call, err := g.callers.Begin(r.Context(), caller)
	if err != nil {
		g.refuse(w, r, http.StatusUnauthorized, err)
		return nil, nil
	}
	if looks {
		if err := call.Authorize(func() error { return call.Want(role, queue) }); err != nil {
			call.End()
			g.refuse(w, r, http.StatusForbidden, err)
			return nil, nil
		}
	}
	return r.WithContext(auth.NewContext(ctx, call.Caller())), call.End
}

// roleFor returns the role that a request needs and where, if it needs one. The dashboard filters its
// pages by their viewer, and the API judges the requests of its forms.
func roleFor(r *http.Request) (role rights.Role, queue string, needed bool) {
	path := r.URL.Path
	switch {
	case strings.HasPrefix(path, debug.Prefix):
		return rights.Admin, auth.AllQueues, true
	case path == "/metrics":
		return rights.Watch, auth.AllQueues, true
	}
	return rights.Watch, auth.AnyQueue, r.Method != http.MethodPost && strings.HasPrefix(path, "/ui/") && !forAnybody(path)
}

// peerOf reads IP:PORT, or an IP address alone.
func peerOf(s string) net.Addr {
	if at, err := netip.ParseAddrPort(s); err == nil {
		return net.TCPAddrFromAddrPort(at)
	}
	if ip, err := netip.ParseAddr(s); err == nil {
		return &net.IPAddr{IP: ip.AsSlice(), Zone: ip.Zone()}
	}
	return nil
}
