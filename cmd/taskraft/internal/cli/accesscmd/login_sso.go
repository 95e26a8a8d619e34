package accesscmd

import (
	"context"
	"net/url"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/security/trust"
)

// signInPage returns the URL of the dashboard's sign-in page for the CLI, or "" if dashboardURL
// rejects the address.
func signInPage(dashboard string) string {
	if base := dashboardURL(dashboard); base != "" {
		return base + "/ui/login/cli"
	}
	return ""
}

// dashboardURL derives the masters' base URL from a host name or from the HTTPS address of any
// dashboard page. It returns "" for any other input.
func dashboardURL(dashboard string) string {
	if !strings.Contains(dashboard, "://") {
		dashboard = "https://" + dashboard
	}
	u, err := url.Parse(dashboard)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" {
		return ""
	}
	prefix, _, _ := strings.Cut(u.Path+"/", "/ui/")
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: strings.TrimRight(prefix, "/")}).String()
}

// canOpenTunnel reports whether commands can reach the masters through a tunnel at the dashboard's
// URL. It prints a warning if the dial fails.
func canOpenTunnel(ctx context.Context, a *app.App, dashboard string, token *trust.Token) bool {
	creds, err := trust.FromToken(token)
	if err != nil {
		return false // VerifyToken reports the same error later
	}
	conn, err := leaderconn.DialMember(ctx, leaderconn.Config{Masters: []string{dashboard}, Credentials: creds}, "")
	if err != nil {
		a.Warn("using the masters' own addresses, because of %s: %v", dashboard, err)
		return false
	}
	conn.Close()
	return true
}

func checkDashboard(address string) error {
	if signInPage(address) == "" {
		return &settings.Invalid{Problem: "not an https URL", Want: "the dashboard's address"}
	}
	return nil
}

func openSignIn(a *app.App, dashboard string) {
	page := signInPage(dashboard)
	a.Info("sign in at %s and paste the lines that it shows", page)
	if f, ok := a.In.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		_ = openBrowser(a.Env, page) // there is no browser over SSH, and the URL has been printed
	}
}
