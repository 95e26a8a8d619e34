package mastercmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/worker"
)

// devFlags are the flags of `taskraft dev`.
type devFlags struct {
	masters  string
	workers  int
	slots    int
	queues   []worker.Queue
	keepDir  string
	logLevel string

	sameUser bool

	fwpAddr, fwpPasswordFile string
}

// DevCommand returns `taskraft dev`.
func DevCommand(a *app.App) *cobra.Command {
	f := new(devFlags)
	return a.Command(app.Spec{
		Use: "dev [flags]", Short: "Run a local development cluster in this terminal",
		Long: `Run masters and workers as separate processes on this machine until you press Ctrl-C. The
workers run any command that a task names, as your user. To see a failover, kill one of the
processes: the others continue, and the killed process is restarted.

Only your user and root can use the cluster. Where the system cannot tell who connects, as on
macOS and Windows, the cluster gets a key instead, and the command prints how to use it.`,
		Example: "  taskraft dev --masters 3 --workers 2",
		Rows: slices.Concat(settings.Table{
			{Flag: "masters", Arg: "1|3|5", Default: "3", Value: settings.Text(&f.masters, settings.OneOf("1", "3", "5")), Doc: "number of masters"},
			{Flag: "workers", Arg: "N", Default: "2", Value: settings.Int(&f.workers, 0, 100, nil), Doc: "number of workers"},
			{Flag: "slots", Arg: "N", Default: "8", Value: settings.Int(&f.slots, 1, 4096, nil), Doc: "concurrency of each worker"},
			{Flag: "queue", Arg: "QUEUE[=WEIGHT]", List: true, Default: "default", Value: app.QueueWeightsValue{P: &f.queues}, Doc: "queues that the workers serve", Example: "mail=3"},
			{Flag: "log-level", Arg: "debug|info|warn|error", Default: "error", Value: settings.Text(&f.logLevel, settings.OneOf("debug", "info", "warn", "error")), Doc: "minimum level of the processes' logs to show"},
			{Flag: "keep", Arg: "DIR", Value: settings.Path(&f.keepDir), Doc: "keep the data in this directory, and reuse it on the next run", Example: "taskraft-dev"},
			{Flag: "same-user", Default: "true", Value: settings.Switch(&f.sameUser), Doc: "keep other users of this machine out; with false they can run commands as you"},
			{Flag: "fwp-addr", Arg: "HOST:PORT", Value: settings.Text(&f.fwpAddr, settings.CheckListenAddr), Doc: "listen address for Faktory clients, on the first master (default disabled)", Example: "127.0.0.1:7419"},
			{Flag: "fwp-password-file", Arg: "FILE", Value: settings.Path(&f.fwpPasswordFile), Doc: "file of passwords for Faktory clients, as for taskraft master", Example: "faktory.passwords"},
		}, a.Config.KeyRows()),
		StartsMasters: true,
		Run:           func(ctx context.Context, _ []string) error { return runDev(ctx, a, f) },
	})
}

const (
	FirstPort       = 7400 // the gRPC port of the first master
	clusterPortStep = 100  // between the port ranges of two local clusters
	masterPortStep  = 10   // between the ports of two masters
	maxPortTries    = 50
)

// devState is stored in a --keep directory, so that the masters keep their addresses in later runs.
type devState struct {
	Masters   int `json:"masters"`
	FirstPort int `json:"first_port"`
}

func runDev(ctx context.Context, a *app.App, f *devFlags) (err error) {
	app.SurviveBrokenPipe()
	masters, err := strconv.Atoi(f.masters)
	if err != nil {
		return err
	}
	_, ownerErr := localuser.Self()
	needsOwnKey := f.sameUser && ownerErr != nil && a.Config.KeyFile == ""
	if err := f.checkFWP(a.Config.KeyFile != "" || needsOwnKey); err != nil {
		return err
	}
	dir := f.keepDir
	if dir == "" {
		if dir, err = os.MkdirTemp("", "taskraft-dev-"); err != nil {
			return exit.With(exit.Data, "set TMPDIR to a writable directory, or use --keep DIR", "create a data directory: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	} else if err = os.MkdirAll(dir, 0o700); err != nil {
		return exit.With(exit.Data, "choose another --keep directory", "%w", err)
	}
	state, err := chooseDevPorts(dir, f.keepDir != "", masters)
	if err != nil {
		return err
	}
	if needsOwnKey {
		if a.Config.KeyFile, err = ensureDevKey(dir); err != nil {
			return exit.With(exit.Data, "choose another --keep directory", "write a cluster key: %w", err)
		}
	}
	d := newDevCluster(a, dir, state, f)
	d.hasOwnKey = needsOwnKey
	ctx, stop := app.Interruptible(ctx)
	defer stop()
	return d.run(ctx)
}

// ensureDevKey returns the path of the cluster key in dir, and creates the key if there is none.
func ensureDevKey(dir string) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, "cluster.key"))
	if err != nil {
		return "", err
	}
	if _, err := trust.WriteKey(path); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return path, nil
}

// checkFWP rejects Faktory settings that would keep the first master from starting. The other
// masters would still start, so the cluster would come up without the Faktory port.
func (f *devFlags) checkFWP(hasClusterKey bool) error {
	switch {
	case f.fwpAddr == "" && f.fwpPasswordFile != "":
		return exit.With(exit.Usage, "add --fwp-addr 127.0.0.1:7419", "--fwp-password-file has no effect without --fwp-addr")
	case f.fwpAddr == "":
		return nil
	case !settings.IsLoopback(f.fwpAddr) || hasPortZero(f.fwpAddr):
		return exit.With(exit.Usage, "use --fwp-addr 127.0.0.1:7419", "--fwp-addr: got %s, want a loopback address with a port", f.fwpAddr)
	case hasClusterKey && f.fwpPasswordFile == "":
		return exit.With(exit.Usage, "add --fwp-password-file FILE", "with a cluster key, Faktory clients must use a token as their password")
	}
	l, err := net.Listen("tcp", f.fwpAddr)
	if err != nil {
		return exit.With(exit.Bind, "stop the process that is using the address, or choose another port", "--fwp-addr: %w", err)
	}
	return l.Close()
}

// chooseDevPorts returns the ports that are stored in dir, or else finds free ones. It stores new
// ports if keep is set.
func chooseDevPorts(dir string, keep bool, masters int) (devState, error) {
	name := filepath.Join(dir, "dev.json")
	var s devState
	data, err := os.ReadFile(name)
	switch {
	case err == nil:
		if err := json.Unmarshal(data, &s); err != nil {
			return s, exit.With(exit.Data, "choose another --keep directory", "%s: %w", name, err)
		}
		if s.Masters != masters {
			return s, exit.With(exit.Conflict, fmt.Sprintf("{same} --masters %d\nor choose another --keep directory", s.Masters), "%s holds a cluster of %d masters", dir, s.Masters)
		}
		if busy := firstBusyAddr(s.FirstPort, masters); busy != "" {
			return s, exit.With(exit.Bind, "stop the process that is using the address, or choose another --keep directory", "address in use %s: the masters in %s cannot change their addresses", busy, dir)
		}
		return s, nil
	case !errors.Is(err, fs.ErrNotExist):
		return s, exit.With(exit.Data, "choose another --keep directory", "%w", err)
	}
	s = devState{Masters: masters, FirstPort: FirstPort}
	for firstBusyAddr(s.FirstPort, masters) != "" {
		s.FirstPort += clusterPortStep
		if s.FirstPort > FirstPort+maxPortTries*clusterPortStep {
			return s, exit.With(exit.Bind, "stop other local clusters", "no free ports from %d in steps of %d", FirstPort, clusterPortStep)
		}
	}
	if !keep {
		return s, nil
	}
	data, err = json.Marshal(s)
	if err == nil {
		err = os.WriteFile(name, data, 0o600)
	}
	return s, err
}

// firstBusyAddr returns the first address of a local cluster that is already in use, or "" if all
// are free.
func firstBusyAddr(first, masters int) string {
	for i := range masters {
		for _, port := range []int{first + i*masterPortStep, first + i*masterPortStep + 1, first + i*masterPortStep + 2} {
			addr := loopbackAddr(port)
			l, err := net.Listen("tcp", addr)
			if err != nil {
				return addr
			}
			l.Close()
		}
	}
	return ""
}

func loopbackAddr(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// newDevCluster prepares the command lines of the cluster's processes, without starting them.
func newDevCluster(a *app.App, dir string, state devState, f *devFlags) *devCluster {
	d := &devCluster{app: a}
	var peers []string
	for i := range state.Masters {
		name := fmt.Sprintf("n%d", i+1)
		first := state.FirstPort + i*masterPortStep
		grpc := loopbackAddr(first)
		raft := loopbackAddr(first + 1)
		http := loopbackAddr(first + 2)
		peers = append(peers, name+"="+raft)
		d.addrs = append(d.addrs, grpc)
		d.masters = append(d.masters, &devProcess{name: name, grpc: grpc, raft: raft, http: http})
	}
	for _, m := range d.masters {
		m.args = []string{
			"master", "--name", m.name, "--data-dir", filepath.Join(dir, m.name), "--peers", strings.Join(peers, ","),
			"--grpc-addr", m.grpc, "--raft-addr", m.raft, "--http-addr", m.http, "--log-level", f.logLevel,
		}
		if a.Config.KeyFile == "" { // a master must not start if it cannot tell users apart
			m.args = append(m.args, "--same-user="+strconv.FormatBool(f.sameUser))
		}
	}
	d.fwpAddr = f.fwpAddr
	for _, flag := range [][]string{{"--fwp-addr", f.fwpAddr}, {"--fwp-password-file", f.fwpPasswordFile}} {
		if flag[1] != "" {
			d.masters[0].args = append(d.masters[0].args, flag...)
		}
	}
	for i := range f.workers {
		name := fmt.Sprintf("w%d", i+1)
		d.workers = append(d.workers, &devProcess{name: name, args: []string{
			"worker", "run", "--id", name, "--masters", strings.Join(d.addrs, ","), "--slots", strconv.Itoa(f.slots),
			"--allow-command", "*", "--drain-timeout", devStopTimeout.String(), "--log-level", f.logLevel,
			"--queue", app.QueueWeightsValue{P: &f.queues}.String(),
		}})
	}
	if a.Config.KeyFile != "" {
		for _, ch := range slices.Concat(d.masters, d.workers) {
			ch.args = append(ch.args, "--cluster-key-file", a.Config.KeyFile)
		}
	}
	d.queues = app.QueueWeightsValue{P: &f.queues}.String()
	d.slots = f.slots
	d.dir = dir
	d.keepData = f.keepDir != ""
	return d
}

// devStopTimeout is how long a process of `taskraft dev` may take to exit.
const devStopTimeout = 5 * time.Second
