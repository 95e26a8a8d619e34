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
	"github.com/taskraft/taskraft/server/sso"
	"github.com/taskraft/taskraft/server/web/api"
	"github.com/taskraft/taskraft/server/web/dashboard"
	"github.com/taskraft/taskraft/server/web/debug"
	"github.com/taskraft/taskraft/server/web/health"
	"github.com/taskraft/taskraft/server/web/metrics"
	"github.com/taskraft/taskraft/server/web/problem"
)

// Limits of the transport.
const (
	readHeaderTimeout = 5 * time.Second
	idleTimeout       = 2 * time.Minute
	maxHeaderBytes    = 16 << 10
	maxConns          = 4096
	// maxAnonymousBodyBytes limits the body of a request without a credential. The largest such
	// body is the login form.
	maxAnonymousBodyBytes = 16 << 10
)

// Config configures a [Server].
type Config struct {
	// Node is the master, and Conn calls its gRPC API in process.
	Node *cluster.Node
	Conn api.Conn
	// Callers identifies the caller of a request, in the same way as for the master's gRPC server.
	Callers *auth.Authenticator
	// Members returns the masters' HTTP addresses for the Taskraft-Members header. If it is nil,
	// the header is not sent.
	Members func() string
	// Name is the master's name.
	Name string
	// Hosts are additional host names under which clients reach this master. Loopback, the local
	// address of the connection and Advertised are always accepted. Any other Host header is
	// rejected, to prevent DNS rebinding.
	Hosts      []string
	Advertised string
	// Negotiator decides which connections use TLS. If it is nil, all are plaintext.
	Negotiator *trust.Negotiator
	// OIDCSecretFile is the path of a file with the client secrets for single sign-on. It is empty
	// if there are none.
	OIDCSecretFile string
	// MaxPayload is the largest payload or result in bytes that the API accepts.
	MaxPayload int
	Logger     *slog.Logger
	// Debug provides the data that is served under /debug/, in addition to the profiles.
	Debug debug.Sources
}

// Server is the HTTP server of one master.
type Server struct {
	http       *http.Server
	negotiator *trust.Negotiator
	api        *api.Handler
	dashboard  *dashboard.Handler
}

// NewServer returns a server. Call Serve to start it.
func NewServer(cfg Config) *Server {
	apiHandler := api.New(api.Config{
		Conn: cfg.Conn, Leader: cfg.Node.Leader, Name: cfg.Name, MaxPayload: cfg.MaxPayload, Negotiator: cfg.Negotiator,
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
	for _, path := range []string{"/{$}", "/ui"} { // a relative redirect also works under a proxy's path prefix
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

// API returns the JSON API's handler without the request guard, for front ends that offer the API
// in another protocol. They must authenticate each request themselves, and set its caller with
// auth.NewContext. The handler is closed with the server.
func (s *Server) API() http.Handler { return s.api }

// anyHostHandlers returns the handlers that are served for any Host header, or none, because load
// balancers, supervisors and Prometheus use arbitrary names and addresses. Their responses contain
// no task data.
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

// Serve serves HTTP on l until Stop or Close is called. Connections beyond maxConns are closed
// immediately.
func (s *Server) Serve(l net.Listener) error {
	err := s.http.Serve(&limitedListener{Listener: s.negotiator.Listen(trust.HTTP, l), maxSlots: maxConns})
	if err == http.ErrServerClosed {
		return nil
	}
	return err
}

// Stop shuts the server down gracefully. It waits for running requests until ctx is done, and then
// closes all connections.
func (s *Server) Stop(ctx context.Context) {
	s.dashboard.Close()              // the live streams of open pages would never finish
	if s.http.Shutdown(ctx) != nil { // some requests did not finish in time
		s.Close()
	}
	s.api.Close()
}

// Close closes the listener and all connections immediately.
func (s *Server) Close() {
	_ = s.http.Close() // the listener may already be closed
	s.dashboard.Close()
	s.api.Close()
}
