package app

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/worker"
)

// TokenVariable has a token itself. No flag has: ps shows flags to everybody.
const TokenVariable = "TASKRAFT_TOKEN"

const caVariable = "TASKRAFT_CA_FILE"

// Caller is how a command proves to the masters who calls: by a cluster key, by a token, or, where
// nobody wants to know, not at all.
type Caller struct {
	KeyFile   string
	Token     string // the line
	tokenFile string
	caFile    string // for a JWT

	Origin settings.Origin // of what is set
}

// tokenRows are for what calls masters, and may do so without the cluster key.
func (c *Config) tokenRows() settings.Table {
	return settings.Table{Setting("token_file", settings.Row{
		Flag: "token-file", Arg: "FILE", Value: settings.Path(&c.tokenFile),
		Doc: "file with an access token; alternatively, put the token itself in " + TokenVariable, Example: "/etc/taskraft/builder.token",
	}), Setting("ca_file", settings.Row{
		Flag: "ca-file", Arg: "FILE", Value: settings.Path(&c.caFile),
		Doc: "file with the output of taskraft key ca, which verifies the masters if the token is a JWT", Example: "/etc/taskraft/ca.pem",
	})}
}

// UsesTLS reports whether TLS is spoken.
func (c *Caller) UsesTLS() bool { return c.KeyFile != "" || c.Token != "" || c.tokenFile != "" }

// Credentials returns what speaks TLS for the caller; nil: plain text is spoken. name is for the masters'
// logs.
func (c *Caller) Credentials(name string) (*trust.Credentials, error) {
	p, err := leaderconn.CredentialSource{Token: c.Token, TokenFile: c.tokenFile, ClusterKeyFile: c.KeyFile, CAFile: c.caFile}.LoadCredentials(name)
	switch {
	case err == nil:
		return p, nil
	case c.KeyFile != "":
		return nil, KeyFileFailure(err)
	}
	return nil, tokenFailure(fmt.Errorf("%s: %w", c.Origin, err))
}

// tokenFailure is what is wrong with the token that a command was given.
func tokenFailure(err error) error {
	text, command, found := strings.Cut(err.Error(), ": chmod ")
	switch {
	case found:
		return exit.With(exit.Usage, "chmod "+command, "%s", text)
	case errors.Is(err, trust.ErrNoCA):
		return exit.With(exit.Usage, "set --ca-file or "+caVariable+" to that file", "%w", err)
	case errors.Is(err, trust.ErrWrongKind):
		return exit.With(exit.Usage, "provide only the token or the JWT, without a variable name in front or JSON around it", "%w", err)
	}
	return exit.With(exit.Usage, "taskraft login", "%w", err)
}

// ClientConfig returns how a Client of package client calls these masters.
func (c *Caller) ClientConfig(masters []string) (client.Config, error) {
	_, err := c.Credentials("") // says better what is wrong
	return client.Config{Masters: masters, ClusterKeyFile: c.KeyFile, Token: c.Token, TokenFile: c.tokenFile, CAFile: c.caFile}, err
}

// ConfigureWorker has a worker call the masters as this caller.
func (c *Caller) ConfigureWorker(cfg *worker.Config) error {
	_, err := c.Credentials("")
	cfg.ClusterKeyFile, cfg.Token, cfg.TokenFile, cfg.CAFile = c.KeyFile, c.Token, c.tokenFile, c.caFile
	return err
}

// KeyFileFailure explains a cluster key file that cannot be used.
func KeyFileFailure(err error) error {
	return exit.With(exit.Usage, "use the masters' key file, or create a key with taskraft key new FILE", "--cluster-key-file: %w", err)
}

// Dialer opens a connection to a master's address.
type Dialer func(ctx context.Context, addr string) (net.Conn, error)

// MemberDialer returns the way to the addresses that the masters have named: through --masters if that is the only one.
func (a *App) MemberDialer(creds *trust.Credentials) Dialer {
	cfg := leaderconn.Config{Masters: a.Config.Masters, Credentials: creds, CAFile: a.Caller.caFile}
	return func(ctx context.Context, addr string) (net.Conn, error) { return leaderconn.DialMember(ctx, cfg, addr) }
}

// HTTPClient calls the HTTP port of masters: with the cluster key or a token, if there is one. named says that the
// user has named the address, which is then called directly.
func (a *App) HTTPClient(direct bool) (scheme string, c *http.Client, err error) {
	creds, err := a.Caller.Credentials("taskraft api")
	if err != nil {
		return "", nil, err
	}
	base := http.DefaultTransport.(*http.Transport).Clone()
	if !direct {
		dial := a.MemberDialer(creds)
		base.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, addr) }
		if leaderconn.OnlyURLs(a.Config.Masters) {
			base.Proxy = nil // the tunnel uses it
		}
	}
	if creds == nil {
		return "http", &http.Client{Transport: base}, nil
	}
	return "https", &http.Client{Transport: creds.Transport(base)}, nil
}
