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
	"github.com/taskraft/taskraft/web/problem"
)

// guard decides whether a request is answered at all.
type guard struct {
	hosts   []string
	open    map[string]http.Handler // paths that answer under any name
	origins *origins
	callers *auth.Authenticator
	gate    *trust.Negotiator
	cluster func() string // its id
	log     *slog.Logger

	// askToLogIn answers people who are not let in.
	askToLogIn func(http.ResponseWriter, *http.Request, problem.Problem)
}

func newGuard(cfg Config, open map[string]http.Handler) *guard {
	g := &guard{open: open, hosts: []string{"localhost"}, callers: cfg.Callers, gate: cfg.Negotiator, cluster: cfg.Node.ClusterID, log: cfg.Logger}
	for _, h := range append(slices.Clone(cfg.Hosts), cfg.Advertised) {
		g.hosts = append(g.hosts, strings.ToLower(hostOf(h)))
	}
	g.origins = &origins{names: cfg.Hosts, knows: g.knownName}
	return g
}

// around answers what h may answer.
func (g *guard) around(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer g.recover(w, r)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if r = g.letIn(w, r); r == nil {
			return
		}
		if !g.knows(r) {
			wrongHost(w, r)
			return
		}
		if !g.origins.allow(r) {
			problem.Write(w, problem.Problem{
				Status: http.StatusForbidden, Reason: reason.CrossOrigin,
				Detail: "cross-origin requests are not allowed; if this master is behind a proxy, add the proxy's host name to --http-host",
			})
			return
		}
		r, end := g.mayLook(w, r)
		if r == nil {
			return
		}
		defer end()
		h.ServeHTTP(w, r)
	})
}

// knows reports whether the request is for a name of this master. A page whose
// attacker lets its name point here sends that name; what sends none is no browser.
func (g *guard) knows(r *http.Request) bool {
	if _, open := g.open[r.URL.Path]; open || r.Host == "" {
		return true
	}
	host := hostOf(r.Host)
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsLoopback() {
			return true
		}
		local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
		if tcp, ok := local.(*net.TCPAddr); ok && tcp.IP.Equal(ip) {
			return true
		}
	}
	return g.knownName(host) || r.TLS != nil && g.gate.HasCertFor(host)
}

func wrongHost(w http.ResponseWriter, r *http.Request) {
	problem.Write(w, problem.Problem{
		Status: http.StatusMisdirectedRequest, Reason: reason.WrongHost,
		Detail: problem.Quote(r.Host) + " is not a known name of this master: add it to --http-host",
	})
}

func (g *guard) knownName(host string) bool { return slices.Contains(g.hosts, strings.ToLower(host)) }

// hostOf is the host of HOST, HOST:PORT, [IP] and [IP]:PORT.
func hostOf(s string) string {
	if host, _, err := net.SplitHostPort(s); err == nil {
		return host
	}
	return strings.Trim(s, "[]")
}

// recover turns a handler's panic into an answer with an id, under which the log has
// its stack.
func (g *guard) recover(w http.ResponseWriter, r *http.Request) {
	p := recover()
	if p == nil {
		return
	}
	if p == http.ErrAbortHandler { // an answer that cannot be finished: the server handles it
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
