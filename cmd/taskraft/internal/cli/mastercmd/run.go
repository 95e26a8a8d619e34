package mastercmd

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/app"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/bind"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/cli/exit"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/settings"
	"github.com/taskraft/taskraft/cmd/taskraft/internal/tuning"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/reason"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/frontend"
	"github.com/taskraft/taskraft/server/sso"
	"github.com/taskraft/taskraft/server/web/debug"
)

const (
	// handoverTimeout is how long a graceful shutdown may take to transfer leadership and stop the
	// node.
	handoverTimeout = 15 * time.Second
	// callDrainTimeout is how long the calls in flight may take to finish, once the node has
	// stopped.
	callDrainTimeout = 2 * time.Second
)

func runMaster(ctx context.Context, a *app.App, m *masterConfig, rows settings.Table) error {
	sources, log := debugSources(a.ServiceLogger(), rows)
	if err := checkOpenFileLimit(); err != nil {
		return err
	}
	checkTimeZone(a, log)
	negotiator, err := newNegotiator(a, m)
	if err != nil {
		return err
	}
	if err := m.loadFaktoryPasswords(log); err != nil {
		return err
	}
	if err := m.checkOIDCSecrets(); err != nil {
		return err
	}
	if m.backups.location != "" {
		if m.backups.Repository, err = m.backups.Open(a, m.backups.location); err != nil {
			return err
		}
	}
	closeAudit, err := m.setUpAccess(log)
	if err != nil {
		return err
	}
	defer closeAudit()
	if a.Process {
		tuneMemory(a.Env)
	}
	gogc, limit := memorySettings()
	running, stop := context.WithCancel(ctx)
	defer stop()
	exitNow := make(chan struct{})
	defer app.OnSignals(func(n int, _ os.Signal) {
		switch n {
		case 1:
			stop()
		case 2:
			close(exitNow)
		}
	}, app.StopSignals...)()

	listeners, err := server.Listen(ctx, server.Addrs{GRPC: m.grpcAddr, HTTP: m.httpAddr, FWP: m.fwpAddr})
	if err != nil {
		return classifyServerError(err)
	}
	addrs := listeners.Addrs()
	traces := a.StartTracing(ctx, "master", m.name, log)
	defer traces.Close()
	var spans *rpc.Tracing
	if p := traces.Tracer(); p != nil {
		spans = rpc.NewTracing(p)
	}
	log.Info("starting", "node", m.name, "version", a.Version, "pid", os.Getpid(), "grpc", addrs.GRPC, "raft", m.raftAddr,
		"http", addrs.HTTP, "data", m.dataDir, "gomaxprocs", gomaxprocs(), "gogc", gogc, "gomemlimit", limit)
	if addrs.FWP != "" {
		log.Info("listening for Faktory clients", "node", m.name, "addr", addrs.FWP)
	}
	s, err := server.Start(running, serverConfig(a, m, addrs, negotiator, spans, sources, log), listeners)
	if err != nil {
		return classifyServerError(err)
	}
	_, gomaxprocsSet := app.LookupEnv(a.Env, "GOMAXPROCS")
	if a.Process {
		go tuning.PaceProcessors(running, gomaxprocsSet)
	}
	notifySystemd(log, daemon.SdNotifyReady)
	defer context.AfterFunc(running, s.Shutdown)()
	select {
	case <-s.Done():
		return classifyServerError(s.Err())
	case <-exitNow:
		log.Warn("second signal: exiting immediately")
		return exit.Silent(exit.Interrupted)
	}
}

// serverConfig converts the settings of a master that listens on addrs. negotiator is nil without a
// cluster key, and spans is nil without tracing.
func serverConfig(a *app.App, m *masterConfig, addrs server.Addrs, negotiator *trust.Negotiator, spans *rpc.Tracing, sources debug.Sources, log *slog.Logger) server.Config {
	api := rpc.DefaultConfig()
	api.MaxPayload = int(m.maxPayload)
	api.MaxResult = int(m.maxResult)
	api.Logger = log
	api.Tracing = spans
	api.Negotiator = negotiator
	api.Owner = m.owner
	api.Audit = m.audit
	api.SSO = func(n *cluster.Node) rpc.SSO { return sso.New(n, log) }

	node := m.clusterConfig(a.Version)
	node.Logger = log
	node.Negotiator = negotiator
	node.Owner = m.owner
	node.PushDialer = rpc.NewPushDialer(api)
	node.GRPC = m.advertisedAddr(m.advertiseGRPC, bind.WithBoundPort(m.grpcAddr, addrs.GRPC))
	node.HTTP = m.advertisedAddr(m.advertiseHTTP, bind.WithBoundPort(m.httpAddr, addrs.HTTP))
	node.DroppedLogLines = a.LogQueue.Dropped
	node.Crash = func(f *fault.Error) {
		log.Error("master is shutting down", "node", m.name, "err", f)
		os.Exit(a.Finish(f))
	}
	if spans != nil {
		node.TraceEvents = spans.TraceEvent
	}
	node.Admit = server.Join(nil, a.Config.KeyFile, log)
	if m.joinsCluster() {
		node.Join = server.Join(m.join, a.Config.KeyFile, log)
	}
	return server.Config{
		Node: node, API: api, HandOver: handoverTimeout, LastCalls: callDrainTimeout,
		Frontends: frontend.Config{HTTPHosts: m.httpHosts, OIDCSecretFile: m.oidcSecretFile, FWP: m.fwpAddr != "", FWPPasswords: m.fwpPasswords, Debug: sources}.New,
		Stopping:  func() { notifySystemd(log, daemon.SdNotifyStopping) },
	}
}

// classifyServerError adds an exit code and a hint to the server errors that it recognizes. It returns
// other errors unchanged.
func classifyServerError(err error) error {
	if e, ok := errors.AsType[*server.BindError](err); ok {
		return bind.ListenFailure(e.Port+"-addr", e.Addr, e.Err)
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == reason.OtherUser { // returned by the cluster that this master tried to join
		return exit.ClassifyClientError(e)
	}
	return err
}

// notifySystemd informs the service manager; without one it does nothing.
func notifySystemd(log *slog.Logger, state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		log.Warn("cannot notify systemd", "state", state, "err", err)
	}
}
