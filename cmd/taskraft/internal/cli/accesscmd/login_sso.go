package accesscmd

import (
	"net/url"
	"os"
	"strings"

	"golang.org/x/term"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// signInPage returns the CLI's sign-in page, from a host name or the address of any dashboard page. It returns ""
// for anything else.
func signInPage(dashboard string) string {
	if !strings.Contains(dashboard, "://") {
		dashboard = "https://" + dashboard
	}
	u, err := url.Parse(dashboard)
	if err != nil || u.Scheme != "https" || u.Hostname() == "" {
		return ""
	}
	prefix, _, _ := strings.Cut(u.Path+"/", "/ui/")
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: strings.TrimRight(prefix, "/") + "/ui/login/cli"}).String()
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
		_ = openBrowser(a.Env, page) // over SSH there is none, and the address is above
	}
}
