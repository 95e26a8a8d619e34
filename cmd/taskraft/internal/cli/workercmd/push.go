package workercmd

import (
	"context"
	"net"
	"slices"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/bind"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/phrase"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// pushConfig holds the settings of a push worker, which the leader connects to.
type pushConfig struct {
	addr, advertise string
	insecure        bool

	addrRow, advertiseRow *settings.Row
}

func (p *pushConfig) rows() settings.Table {
	p.addrRow = workerSetting("push", settings.Row{
		Flag: "push", Arg: "HOST:PORT", Value: settings.Text(&p.addr, settings.CheckListenAddr),
		Doc: "listen at this address for connections from the leader, instead of connecting to it", Example: "127.0.0.1:7500",
	})
	p.advertiseRow = workerSetting("advertise_push", settings.Row{
		Flag: "advertise-push", Arg: "HOST:PORT", Value: settings.Text(&p.advertise, settings.CheckDialAddr),
		Doc: "address to advertise to the masters (default --push)", Example: "w1.example:7500",
	})
	return settings.Table{p.addrRow, p.advertiseRow, workerSetting("insecure_push", settings.Row{
		Flag: "insecure-push", Value: settings.Switch(&p.insecure),
		Doc: "allow plaintext on an address that other machines can reach",
	})}
}

func (p *pushConfig) check(exitWhenDone, secured bool) []settings.Problem {
	var out []settings.Problem
	add := func(r *settings.Row, problem, got, want, do string) {
		out = append(out, settings.Problem{Where: r.Where(), Problem: problem, Got: got, Want: want, Do: do})
	}
	host, port, _ := net.SplitHostPort(p.addr)
	switch {
	case p.addr == "" && p.advertise != "":
		add(p.advertiseRow, "given without --push", phrase.Quoted(p.advertise), "--push too", "add --push HOST:PORT")
	case p.addr == "":
	case exitWhenDone:
		add(p.addrRow, "given together with --exit-when-done", phrase.Quoted(p.addr), "one of them", "choose one")
	case !p.insecure && !secured && !settings.IsLoopback(p.addr):
		if host == "" {
			host = "0.0.0.0"
		}
		add(p.addrRow, "refusing plaintext on "+host, phrase.Quoted(p.addr), "a loopback address", "use --cluster-key-file FILE, listen on 127.0.0.1:"+port+", or add --insecure-push")
	case p.advertise == "" && settings.IsUnspecified(p.addr):
		add(p.advertiseRow, "missing, and --push is a wildcard address", phrase.Quoted(p.addr), "an address that the masters can reach", "add --advertise-push HOST:PORT")
	}
	return out
}

// advertisedAddr returns the address that the masters dial.
func (p *pushConfig) advertisedAddr(l net.Listener) string {
	if p.advertise != "" {
		return p.advertise
	}
	return bind.WithBoundPort(p.addr, l.Addr().String())
}

func workerAddCommand(a *app.App) *cobra.Command {
	var addr string
	rows := settings.Table{{
		Flag: "push", Arg: "HOST:PORT", Required: true, Value: settings.Text(&addr, settings.CheckDialAddr),
		Doc: "address at which the worker serves TaskExecutor", Example: "10.0.0.7:7500",
	}}
	return a.Command(app.Spec{
		Use: "add --push HOST:PORT [flags]", Short: "Register a push worker, which the leader connects to",
		Long: `Register the address of a push worker, so that the leader connects to it. The worker does
not have to be running yet. The address stays registered until you run taskraft worker
remove with the worker's id or the address. By contrast, a worker started with --push
registers itself and deregisters when it exits.`,
		Example: "  taskraft worker add --push 10.0.0.7:7500",
		Rows:    slices.Concat(rows, a.DataRows()),
		Run: func(ctx context.Context, _ []string) error {
			return a.WithCall(ctx, func(ctx context.Context, c *client.Client) error {
				if err := c.AddPushWorker(ctx, addr); err != nil {
					return err
				}
				a.Info("registered push worker %s", addr)
				return nil
			})
		},
	})
}
