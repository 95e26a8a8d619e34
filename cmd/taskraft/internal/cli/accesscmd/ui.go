package accesscmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/uiport"
	"github.com/taskraft/taskraft/internal/calls/leaderconn"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// masterRefreshInterval is how often `taskraft ui` refreshes the masters' addresses.
const masterRefreshInterval = 10 * time.Second

// uiFlags holds the flags of `taskraft ui`.
type uiFlags struct {
	printOnly bool
	printCode bool
	httpAddr  string // the master that issues the login code, or "" for the leader
}

// UICommand returns `taskraft ui`.
func UICommand(a *app.App) *cobra.Command {
	u := new(uiFlags)
	return a.Command(app.Spec{
		Use: "ui [flags]", Short: "Open the dashboard in your browser",
		Long: `Open the dashboard in your browser, with the identity that taskraft whoami shows. If the
cluster has a cluster key, this command serves the dashboard on a loopback port, to this
browser only, until you press Ctrl-C or log out. It switches to another master if one fails.

Use --code for a browser that connects to a master directly, for example from another
machine. Enter the code on the master's login page. The code works once and expires after
five minutes.`,
		Example: "  taskraft ui\n  taskraft ui --code --http 10.0.0.1:7402",
		Rows: slices.Concat(settings.Table{
			{Flag: "no-browser", Value: settings.Switch(&u.printOnly), Doc: "print the address without opening a browser"},
			{Flag: "code", Value: settings.Switch(&u.printCode), Doc: "print a one-time code for logging in at a master's own address"},
			{Flag: "http", Arg: "HOST:PORT", Value: settings.Text(&u.httpAddr, settings.CheckDialAddr), Doc: "with --code: HTTP address of the master (default the leader's)", Example: "127.0.0.1:7402"},
		}, a.Config.ClientRows()),
		Check: func() []settings.Problem {
			if u.httpAddr == "" || u.printCode {
				return nil
			}
			return []settings.Problem{{Where: "--http", Problem: "without --code", Do: "remove it: taskraft ui finds a master automatically"}}
		},
		Run: func(ctx context.Context, _ []string) error {
			creds, err := a.Caller.Credentials("taskraft ui")
			if err != nil {
				return err
			}
			if u.printCode && creds == nil {
				return exit.With(exit.Usage, "taskraft ui\nor provide a token or the cluster key", "a login code requires a token or the cluster key, and neither is configured")
			}
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				if u.printCode {
					return printLoginCode(ctx, a, c, u.httpAddr)
				}
				masters, err := dashboardAddresses(ctx, a, c)
				if err != nil {
					return err
				}
				if creds == nil {
					openPage(a, cmp.Or(publicURL(a), "http://"+masters[0])+"/ui/", "", u)
					return nil
				}
				return serveUI(ctx, a, c, creds, masters, u)
			})
		},
	})
}

// publicURL returns the URL by which this command reaches the masters, or "" if it uses their own addresses.
func publicURL(a *app.App) string {
	if !leaderconn.OnlyURLs(a.Config.Masters) {
		return ""
	}
	return strings.TrimRight(a.Config.Masters[0], "/")
}

// dashboardAddresses returns the HTTP addresses of the masters: first the leader, then the
// reachable masters, then the rest.
func dashboardAddresses(ctx context.Context, a *app.App, c *client.Client) ([]string, error) {
	callCtx, cancel := a.CallContext(ctx)
	defer cancel()
	members, err := c.Members(callCtx)
	if err != nil {
		return nil, err
	}
	rank := func(m *taskraftv1.Member) int {
		switch {
		case m.GetLeader():
			return 0
		case m.GetReachable():
			return 1
		}
		return 2
	}
	slices.SortStableFunc(members, func(x, y *taskraftv1.Member) int { return rank(x) - rank(y) })
	var addrs []string
	for _, m := range members {
		if m.GetHttp() != "" {
			addrs = append(addrs, m.GetHttp())
		}
	}
	if len(addrs) == 0 {
		return nil, exit.With(exit.NoLeader, "taskraft cluster status", "no master reported a dashboard address")
	}
	return addrs, nil
}

// serveUI serves the dashboard to one browser on a loopback port, until ctx is canceled or the user
// logs out.
func serveUI(ctx context.Context, a *app.App, c *client.Client, creds *trust.Credentials, addrs []string, u *uiFlags) error {
	masters := uiport.NewMasterTransport(creds, addrs, a.MemberDialer(creds))
	defer masters.Close()
	port, err := uiport.Listen(ctx, masters)
	if err != nil {
		return exit.With(exit.Bind, "", "open a loopback port: %w", err)
	}
	address := port.LoginURL()
	file, remove := "", func() error { return nil }
	if !u.printOnly {
		if file, remove, err = uiport.WriteRedirectFile(address); err != nil {
			a.Warn("cannot open a browser: %v", err)
			remove = func() error { return nil }
		}
	}
	openPage(a, address, file, u)
	a.Info("if no browser opened, open this address yourself; it works for one browser; press Ctrl-C to stop")

	serveCtx, stop := context.WithCancel(ctx)
	refreshDone := make(chan struct{})
	go func() {
		defer close(refreshDone)
		refreshMasters(serveCtx, a, c, masters)
	}()
	reloadDone := make(chan struct{})
	go func() {
		defer close(reloadDone)
		creds.WatchFiles(serveCtx, slog.New(slog.DiscardHandler))
	}()
	err = port.Serve(serveCtx)
	stop()
	<-refreshDone
	<-reloadDone
	return errors.Join(err, remove())
}

// refreshMasters periodically updates masters with the cluster's current members, until ctx is
// canceled.
func refreshMasters(ctx context.Context, a *app.App, c *client.Client, masters *uiport.MasterTransport) {
	ticker := time.NewTicker(masterRefreshInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
			if addrs, err := dashboardAddresses(ctx, a, c); err == nil { // on an error, keep the known addresses
				masters.Set(addrs)
			}
		}
	}
}

// openPage prints an address and opens it in a browser, unless --no-browser is set. If file is not
// empty, the browser opens that file instead, which redirects to the address.
func openPage(a *app.App, address, file string, u *uiFlags) {
	fmt.Fprintln(a.Out, address)
	if u.printOnly {
		return
	}
	if file == "" {
		file = address
	}
	if err := openBrowser(a.Env, file); err != nil {
		a.Info("no browser found: open this address yourself")
	}
}
