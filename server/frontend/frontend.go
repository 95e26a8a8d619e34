package frontend

import (
	"net"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/faktory"
	"github.com/taskraft/taskraft/server/web"
	"github.com/taskraft/taskraft/server/web/debug"
)

// Config holds the settings that server.Config does not have.
type Config struct {
	// HTTPHosts are additional host names by which browsers reach the HTTP port.
	HTTPHosts []string
	// OIDCSecretFile has the client secrets for single sign-on; "" if there are none.
	OIDCSecretFile string
	// FWP enables the Faktory protocol.
	FWP bool
	// FWPPasswords returns the passwords that Faktory clients may authenticate with; nil if they need none.
	FWPPasswords func() []string
	// Debug supplies the process-wide contents of a debug bundle.
	Debug debug.Sources
}

// New creates the servers. It is the function for server.Config.Frontends.
func (c Config) New(cfg *server.Config, node *cluster.Node, api *rpc.Server) server.Frontends {
	negotiator := cfg.API.Negotiator
	owner := cfg.API.Owner
	log := cfg.API.Logger
	http := web.NewServer(web.Config{
		Node: node, Conn: api.Local(), Callers: api.Authenticator(), Name: cfg.Node.Name, Hosts: c.HTTPHosts, Advertised: cfg.Node.HTTP,
		MaxPayload: max(cfg.API.MaxPayload, cfg.API.MaxResult), Negotiator: negotiator, Logger: log, Debug: c.Debug, OIDCSecretFile: c.OIDCSecretFile,
		Members: api.HTTPMembers,
	})
	out := server.Frontends{HTTP: wrappedFrontend{http, func(l net.Listener) net.Listener {
		return restrictToOwner(owner, l, api.Authenticator().AuditRejection, log)
	}}}
	if c.FWP {
		out.FWP = faktory.NewServer(faktory.Config{
			Node: node, API: http.API(), Callers: api.Authenticator(), Name: cfg.Node.Name, Version: cfg.Node.Version, Passwords: c.FWPPasswords,
			MaxPayload: cfg.API.MaxPayload, Negotiator: negotiator, Owner: owner, Logger: log,
		})
	}
	return out
}

// wrappedFrontend is a frontend that wraps its listener before it serves.
type wrappedFrontend struct {
	server.Frontend
	wrap func(net.Listener) net.Listener
}

// Serve implements server.Frontend.
func (f wrappedFrontend) Serve(l net.Listener) error { return f.Frontend.Serve(f.wrap(l)) }
