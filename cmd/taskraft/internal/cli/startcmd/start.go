package startcmd

import (
	"context"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/mastercmd"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
)

// startFlags are the flags of `taskraft cluster start`.
type startFlags struct {
	dir, name, host string
	port, slots     int
	join            []string
	noWorker        bool
	forwarded       flagValues // passed on to the master and the worker
}

// Command returns `taskraft cluster start`.
func Command(a *app.App) *cobra.Command {
	f := &startFlags{forwarded: flagValues{}}
	rows := slices.Concat(settings.Table{
		{Flag: "host", Arg: "HOST", Value: settings.Text(&f.host, checkHost), Doc: "IP address or name by which other machines reach this one (default its first IP address)", Example: "10.0.0.1"},
		{Flag: "port", Arg: "N", Value: settings.Int(&f.port, 1, 65533, nil), Doc: "first of three ports, for gRPC, Raft and HTTP (default 7400)", Example: "8400"},
		{Flag: "join", Arg: "HOST:PORT,...", List: true, Value: settings.Addresses(&f.join, mastercmd.FirstPort, mastercmd.FirstPort+2), Doc: "become a master of the cluster at this address", Example: "10.0.0.1:7400"},
		{Flag: "name", Arg: "NAME", Value: settings.Text(&f.name, settings.Match("a name", mastercmd.NamePattern)), Doc: "name of this master (default the host name at the first start)", Example: "n1"},
		{Flag: "data-dir", Arg: "DIR", Value: settings.Path(&f.dir), Doc: "directory for the data, the key and the tokens (default ~/.local/share/taskraft)", Example: "taskraft"},
		{Flag: "slots", Arg: "N", Value: settings.Int(&f.slots, 1, 4096, nil), Doc: "worker concurrency (default the number of CPUs)", Example: "4"},
		{Flag: "no-worker", Value: settings.Switch(&f.noWorker), Doc: "run no tasks on this machine, until a later start has --slots"},
	}, a.Config.KeyRows())
	numOwnRows := len(rows)
	for _, r := range slices.Concat(masterSettings(), workerSettings()).Forward(f.forwarded) {
		if rows.Find(r.Flag) == nil {
			rows = append(rows, r)
		}
	}
	cmd := a.Command(app.Spec{
		Use: "start [flags]", Short: "Start a secure cluster that other machines can join",
		Long: `Run a master and a worker on this machine until you press Ctrl-C. The worker runs any
command, as your user. The first start creates a cluster key and tokens, logs you in, and
prints the command that makes another machine a worker. Later starts continue with the same
data and flags. It waits for the other masters indefinitely, and restarts a process that exits.

It also takes the flags of taskraft master and taskraft worker run, and passes them on. An
empty value, as in --queue=, forgets such a flag. --rejoin and --peers apply to one start only.

For high availability, run it with --join and a copy of the cluster key on two more machines.`,
		Example:       "  taskraft cluster start\n  taskraft cluster start --join 10.0.0.1:7400 --cluster-key-file cluster.key",
		Rows:          rows,
		StartsMasters: true,
		Run:           func(ctx context.Context, _ []string) error { return startCluster(ctx, a, f) },
	})
	for _, r := range rows[numOwnRows:] {
		cmd.Flags().Lookup(r.Flag).Hidden = true
	}
	return cmd
}

func checkHost(host string) error {
	if net.ParseIP(host) == nil && strings.Contains(host, ":") {
		return &settings.Invalid{Problem: "not a host", Want: "an IP address or a name", Do: "set the port with --port"}
	}
	return settings.CheckDialAddr(net.JoinHostPort(host, "7400"))
}
