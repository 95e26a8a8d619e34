package clustercmd

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/survey"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/show"
)

// lockView is the output of `cluster lock`.
type lockView struct {
	Locked bool            `json:"locked"`
	Plain  []plaintextPeer `json:"plain_text"` // the hosts that used plaintext in the last day
}

// plaintextPeer is a host that has had a plaintext connection with a master.
type plaintextPeer struct {
	Master string    `json:"master"`
	Port   string    `json:"port"`
	Host   string    `json:"host"`
	Called bool      `json:"called"` // true if the master dialed the host, and not the reverse
	Last   time.Time `json:"last"`
}

func clusterLockCommand(a *app.App) *cobra.Command {
	var confirm bool
	return a.Command(app.Spec{
		Use: "lock [flags]", Short: "Require TLS and authentication on every port",
		Long: `Require TLS and authentication on every port of every master.

Without --confirm, this only checks that every master has the cluster key and lists the
clients that used plaintext in the last day, which would be locked out.

With --confirm, all plaintext connections are closed and new ones are rejected. The masters
then refuse to start without the key. taskraft cluster unlock reverses this.`,
		Example: "  taskraft cluster lock\n  taskraft cluster lock --confirm",
		Rows: slices.Concat(a.DataRows(), settings.Table{
			{Flag: "confirm", Value: settings.Switch(&confirm), Doc: "lock the cluster instead of only checking"},
		}),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				v := &lockView{Plain: listPlaintextPeers(ctx, a, c)}
				callCtx, cancel := a.CallContext(ctx)
				defer cancel()
				if err := c.SetLock(callCtx, true, !confirm); err != nil {
					return err
				}
				v.Locked = confirm
				return a.Printer().PrintObject(v, phrase.YesNo(v.Locked), v.describe)
			})
		},
	})
}

func clusterUnlockCommand(a *app.App) *cobra.Command {
	return a.Command(app.Spec{
		Use: "unlock [flags]", Short: "Allow plaintext connections again",
		Long: `Allow plaintext connections again, as before the cluster was locked. Anyone who can reach a
port then has full access. Every master must listen only on loopback or run with --insecure.
Afterwards you can restart the masters without the key.`,
		Rows: a.DataRows(),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
				callCtx, cancel := a.CallContext(ctx)
				defer cancel()
				if err := c.SetLock(callCtx, false, false); err != nil {
					return err
				}
				a.Info("the cluster is not locked: anyone who can reach a port has full access")
				return nil
			})
		},
	})
}

// listPlaintextPeers collects the plaintext peers that each master reports.
func listPlaintextPeers(ctx context.Context, a *app.App, c *client.Client) []plaintextPeer {
	out := []plaintextPeer{}
	for _, m := range survey.Collect(ctx, a, c).Masters {
		for _, p := range m.Answer.GetPlainCallers() {
			out = append(out, plaintextPeer{m.Answer.GetName(), p.GetPort(), p.GetHost(), p.GetCalled(), p.GetLast().AsTime()})
		}
	}
	return out
}

func (v *lockView) describe(w io.Writer) error {
	for _, p := range v.Plain {
		text := fmt.Sprintf("%s used plaintext with %s (%s)", p.Host, p.Master, p.Port)
		if p.Called {
			text = fmt.Sprintf("%s called %s in plaintext (%s)", p.Master, p.Host, p.Port)
		}
		if _, err := fmt.Fprintf(w, "%s, last %s ago\n", text, show.Duration(max(time.Since(p.Last).Round(time.Second), time.Second))); err != nil {
			return err
		}
	}
	last := "the cluster is locked: its masters require TLS"
	if !v.Locked {
		last = "every master has the cluster key: to require TLS, run taskraft cluster lock --confirm"
	}
	_, err := fmt.Fprintln(w, last)
	return err
}
