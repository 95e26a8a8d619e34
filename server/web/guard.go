package web

import (
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server/web/problem"
)

// requestGuard is the middleware that decides whether a request is served at all.
type requestGuard struct {
	hosts        []string
	anyHostPaths map[string]http.Handler // paths that are served for any Host header
	origins      *originChecker
	callers      *auth.Authenticator
	negotiator   *trust.Negotiator
	clusterID    func() string
	log          *slog.Logger

	// serveLoginPage responds to a rejected browser request with the login page.
	serveLoginPage func(http.ResponseWriter, *http.Request, problem.Problem)
}

func newRequestGuard(cfg Config, anyHostPaths map[string]http.Handler) *requestGuard {
	g := &requestGuard{anyHostPaths: anyHostPaths, hosts: []string{"localhost"}, callers: cfg.Callers, negotiator: cfg.Negotiator, clusterID: cfg.Node.ClusterID, log: cfg.Logger}
	for _, h := range append(slices.Clone(cfg.Hosts), cfg.Advertised) {
		g.hosts = append(g.hosts, strings.ToLower(stripPort(h)))
	}
	g.origins = &originChecker{proxyNames: cfg.Hosts, isKnownName: g.isKnownName}
	return g
}

// wrap returns a handler that checks a request's credential, host, origin and role, and then passes
// the request to h.
func (g *requestGuard) wrap(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer g.recoverPanic(w, r)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		r = g.authenticate(w, r)
		if r == nil {
			return
		}
		if !g.isAllowedHost(r) {
			writeWrongHost(w, r)
			return
		}
		if !g.origins.isAllowed(r) {
			problem.Write(w, problem.Problem{
				Status: http.StatusForbidden, Reason: reason.CrossOrigin,
				Detail: "cross-origin requests are not allowed; if this master is behind a proxy, add the proxy's host name to --http-host",
			})
			return
		}
		r, release := g.authorize(w, r)
		if r == nil {
			return
		}
		defer release()
		h.ServeHTTP(w, r)
	})
}

// isAllowedHost reports whether the Host header names this master. That prevents DNS rebinding: if
// an attacker points their own name at this master, the browser sends that name. A request without
// a Host does not come from a browser, and is allowed.
func (g *requestGuard) isAllowedHost(r *http.Request) bool {
	if _, anyHost := g.anyHostPaths[r.URL.Path]; anyHost || r.Host == "" {
		return true
	}
	host := stripPort(r.Host)
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsLoopback() {
			return true
		}
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		if tcp, ok := local.(*net.TCPAddr); ok && tcp.IP.Equal(ip) {
			return true
		}
	}
	return g.isKnownName(host) || (r.TLS != nil && g.negotiator.HasCertFor(host))
}

func writeWrongHost(w http.ResponseWriter, r *http.Request) {
	problem.Write(w, problem.Problem{
		Status: http.StatusMisdirectedRequest, Reason: reason.WrongHost,
		Detail: problem.Quote(r.Host) + " is not a known name of this master: add it to --http-host",
	})
}

func (g *requestGuard) isKnownName(host string) bool {
	return slices.Contains(g.hosts, strings.ToLower(host))
}

// stripPort returns the host in HOST, HOST:PORT, [IP] or [IP]:PORT.
func stripPort(s string) string {
	if host, _, err := net.SplitHostPort(s); err == nil {
		return host
	}
	return strings.Trim(s, "[]")
}

// recoverPanic turns a handler's panic into a 500 response with a random id, and logs the stack
// with the same id. It must be deferred directly.
func (g *requestGuard) recoverPanic(w http.ResponseWriter, r *http.Request) {
	p := recover()
	if p == nil {
		return
	}
	if p == http.ErrAbortHandler { // the handler has aborted its response; net/http handles that
		panic(p)
	}
	var b [6]byte
	rand.Read(b[:])
	id := hex.EncodeToString(b[:])
	g.log.Error("handler panicked", "method", r.Method+" "+r.URL.Path, "id", id, "err", p, "stack", string(debug.Stack()))
	problem.Write(w, problem.Problem{
		Status: http.StatusInternalServerError, Reason: reason.Internal,
		Detail: "internal error " + id + ": see the master's log",
	})
}
