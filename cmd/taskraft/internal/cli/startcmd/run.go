package startcmd

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"

	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/supervisor"
	"github.com/taskraft/taskraft/lab/faultproxy"
)

// localNode runs this machine's master and worker as child processes.
type localNode struct {
	app            *app.App
	home           *clusterHome
	supervisor     *supervisor.Supervisor
	master, worker *supervisor.Child // nil until started
	relay          *faultproxy.Proxy // gives the worker a fixed loopback address for the master
	fail           context.CancelCauseFunc
}

func startCluster(ctx context.Context, a *app.App, f *startFlags) error {
	app.SurviveBrokenPipe()
	home, err := loadHome(a, f)
	if err != nil {
		return err
	}
	ctx, stop := app.Interruptible(ctx)
	defer stop()
	address := initialAddress(ctx, a, home)
	if ctx.Err() != nil {
		return nil
	}
	if err := checkPort(home, address); err != nil {
		return err
	}
	if err := home.create(); err != nil {
		return exit.With(exit.Data, "choose another --data-dir", "%w", err)
	}
	n := &localNode{app: a, home: home}
	if n.supervisor, err = supervisor.New(a.Err); err != nil {
		return err
	}
	if home.settingsWorkedBefore {
		n.supervisor.EnableRestarts()
	}
	ctx, n.fail = context.WithCancelCause(ctx)
	for ctx.Err() == nil {
		if address, err = n.runAt(ctx, address); err != nil {
			n.fail(err)
		}
	}
	err = context.Cause(ctx)
	if errors.Is(err, app.ErrInterrupted) {
		a.Info("\nstopping …")
		err = nil
	}
	workerErr := supervisor.Stop(n.worker) // stop the worker first, so that it can still report to the master
	if n.relay != nil {
		n.relay.Close()
	}
	return errors.Join(err, workerErr, supervisor.Stop(n.master))
}

// checkPort returns an error if the master would be unable to listen on its gRPC address, because
// another master might then respond in its place. An address that is unavailable but has worked
// before is accepted, because it may only be assigned late.
func checkPort(home *clusterHome, address hostAddress) error {
	l, err := net.Listen("tcp", home.masterFlags(address.host).get("grpc-addr"))
	switch {
	case err == nil:
		return l.Close()
	case home.settingsWorkedBefore && errors.Is(err, syscall.EADDRNOTAVAIL):
		return nil
	}
	return exit.With(exit.Bind, "if the cluster is not running already, choose another --port or --host", "%w", err)
}

// runAt runs the master at an address until ctx is done or the machine's address changes. In the
// latter case it stops the master and returns the new address.
func (n *localNode) runAt(ctx context.Context, address hostAddress) (next hostAddress, err error) {
	flags := n.home.masterFlags(address.host)
	if err := n.relayTo(flags.get("advertise-grpc")); err != nil {
		return address, err
	}
	n.master, err = n.startChild(ctx, flags, n.masterExited, "master")
	if err != nil {
		return address, err
	}
	addressCtx, cancelAddress := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		access, err := grantAccess(addressCtx, n.app, n.home, flags.get("advertise-grpc"))
		if addressCtx.Err() != nil {
			return
		}
		if err == nil {
			n.supervisor.EnableRestarts()
			err = n.startWorker(ctx, access.masters)
		}
		if err != nil {
			n.fail(err)
			return
		}
		printAccess(n.app, n.home, access)
		if err := keepLoginUpdated(addressCtx, n.app, n.home, access); err != nil && addressCtx.Err() == nil {
			n.app.Warn("your login will not learn of new masters: %v", err)
		}
	})
	next = address.awaitReplacement(ctx)
	cancelAddress()
	wg.Wait()
	if next == address {
		return address, nil
	}
	n.app.Info("this machine's address has changed from %s to %s; restarting the master", address.host, next.host)
	delete(n.home.oneTime, "peers") // the flag contains the old address
	if err := supervisor.Stop(n.master); err != nil {
		n.app.Warn("%v", err)
	}
	return next, nil
}

// relayTo points a TCP proxy at the master. The proxy's loopback address never changes, so the
// worker keeps its tasks when the only master changes its address. TLS passes through the proxy.
func (n *localNode) relayTo(master string) (err error) {
	addr := "127.0.0.1:0"
	if n.relay != nil {
		addr = n.relay.Addr()
		n.relay.Close()
	}
	n.relay, err = faultproxy.Listen(addr, faultproxy.Config{To: master})
	return err
}

// startWorker starts the worker, unless it has already been started or --no-worker is in effect.
func (n *localNode) startWorker(ctx context.Context, masters string) (err error) {
	if n.home.NoWorker || n.worker != nil {
		return nil
	}
	n.worker, err = n.startChild(ctx, n.home.workerFlags(masters+","+n.relay.Addr()), nil, "worker", "run")
	return err
}

func (n *localNode) startChild(ctx context.Context, flags flagValues, onGiveUp func(string), command ...string) (*supervisor.Child, error) {
	flags.setDefault("config", n.app.Config.File)
	if n.app.Getenv("TASKRAFT_LOG_LEVEL") == "" {
		flags.setDefault("log-level", "warn")
	}
	return n.supervisor.Start(ctx, supervisor.Spec{Name: command[0], Args: flags.args(command...), StopTimeout: flags.stopTimeout(), GaveUp: onGiveUp})
}

func (n *localNode) masterExited(status string) {
	n.fail(exit.With(exit.Error, n.home.masterExitHint(), "the master exited: %s", status))
}
