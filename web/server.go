package web

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/sso"
	"github.com/taskraft/taskraft/web/api"
	"github.com/taskraft/taskraft/web/dashboard"
	"github.com/taskraft/taskraft/web/debug"
	"github.com/taskraft/taskraft/web/health"
	"github.com/taskraft/taskraft/web/metrics"
	"github.com/taskraft/taskraft/web/problem"
)

// Limits of the transport.
const (
	readHeaderTimeout = 5 * time.Second
	idleTimeout       = 2 * time.Minute
	maxHeaderBytes    = 16 << 10
	maxConns          = 4096
	// maxAnonymousBodyBytes limits a request without a credential. The largest one is the login form.
	maxAnonymousBodyBytes = 16 << 10
)

// Config is what the HTTP side needs.
type Config struct {
	// Node is the master; Conn calls its API without a network.
	Node *cluster.Node
	Conn api.Conn
	// Callers tells who makes a request, as the master's gRPC server does.
	Callers *auth.Authenticator
	// Members returns the masters' HTTP addresses for the header Taskraft-Members; nil: there is no such header.
	Members func() string
	// Name of the master.
	Name string
	// Hosts are further names under which clients reach this master. Loopback, the
	// address that a connection came in on and Advertised are always accepted; any
	// other Host is refused, so that no name of an attacker leads a browser here.
	Hosts      []string
	Advertised string
	// Negotiator says which connections are TLS; nil: none is.
	Negotiator *trust.Negotiator
	// OIDCSecretFile has the client secrets for single sign-on; "": there are none.
	OIDCSecretFile string
	// MaxPayload is the largest payload or result in bytes that the API accepts.
	MaxPayload int
	Logger     *slog.Logger
	// Debug is served below /debug/, with the profiles.
	Debug debug.Sources
}

// Server answers HTTP for one master.
type Server struct {
	http       *http.Server
	negotiator *trust.Negotiator
	api        *api.Handler
	dashboard  *dashboard.Handler
}

// NewServer returns a server; Serve starts it.
func NewServer(cfg Config) *Server {
	apiHandler := api.New(api.Config{
		Conn: cfg.Conn, Leader: cfg.Node.Leader, FeatureLevel: cfg.Node.FeatureLevel, Name: cfg.Name, MaxPayload: cfg.MaxPayload, Negotiator: cfg.Negotiator,
	})
	mux := http.NewServeMux()
	mux.Handle("/", apiHandler)
	anyHost := anyHostHandlers(cfg.Node)
	for path, h := range anyHost {
		mux.Handle(path, problem.ReadOnly(h))
	}
	for path, h := range debug.Handlers(cfg.Debug) {
		mux.Handle(path, problem.ReadOnly(h))
	}
	dashboardHandler := dashboard.New(dashboard.Config{
		Node: cfg.Node, Conn: cfg.Conn, API: apiHandler, Ask: apiHandler.QueryPeer, Callers: cfg.Callers, Name: cfg.Name, History: cfg.Node.HistoryPath(), Logger: cfg.Logger,
		SignIn: sso.NewSignIn(cfg.Node, cfg.Negotiator, cfg.OIDCSecretFile, cfg.Logger),
	})
	mux.Handle("/ui/", dashboardHandler)
	for _, path := range []string{"/{$}", "/ui"} { // a relative link stays below a proxy's path
		mux.Handle(path, problem.ReadOnly(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "ui/")
			w.WriteHeader(http.StatusSeeOther)
		})))
	}
	g := newRequestGuard(cfg, anyHost)
	g.serveLoginPage = dashboardHandler.AskToLogIn
	return &Server{api: apiHandler, dashboard: dashboardHandler, negotiator: cfg.Negotiator, http: &http.Server{
		Handler:           g.wrap(announceMembers(cfg, mux)),
		ReadHeaderTimeout: readHeaderTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ConnContext:       withConn,
		ConnState:         connStateChanged,
		ErrorLog:          slog.NewLogLogger(cfg.Logger.Handler(), slog.LevelDebug),
	}}
}

// API returns the JSON API without its guard, for code that serves it in another form. Its callers are those
// of auth.NewContext. It ends with the server.
func (s *Server) API() http.Handler { return s.api }

// anyHostHandlers are read by balancers, supervisors and Prometheus under any name or address,
// also without one. They hold nothing of a task.
func anyHostHandlers(n *cluster.Node) map[string]http.Handler {
	checks := health.New(n)
	return map[string]http.Handler{
		"/livez": http.HandlerFunc(checks.ServeLive),
		"/readyz": http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			checks.ServeReady(w, auth.FromContext(r.Context()) == nil)
		}),
		"/metrics": metrics.Handler(n),
	}
}

// Serve answers on l until Stop or Close; more than a few thousand connections at a
// time are closed at once.
func (s *Server) Serve(l net.Listener) error {
	err := s.http.Serve(&limitedListener{Listener: s.negotiator.Listen(trust.HTTP, l), maxSlots: maxConns})
	if err == http.ErrServerClosed {
		return nil
	}
	return err
}

// Stop lets running requests end until ctx is done, then closes every connection.
func (s *Server) Stop(ctx context.Context) {
	s.dashboard.Close()              // open pages would wait for ever
	if s.http.Shutdown(ctx) != nil { // some did not end in time
		s.Close()
	}
	s.api.Close()
}

// Close closes the listener and every connection at once.
func (s *Server) Close() {
	_ = s.http.Close() // a listener that is closed already
	s.dashboard.Close()
	s.api.Close()
}
