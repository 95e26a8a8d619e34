package tasktest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/security/localuser"
	"github.com/taskraft/taskraft/internal/testing/testport"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/server"
)

const (
	// heartbeatTimeout is the master's Raft heartbeat timeout. It is long enough that the node
	// skips the measurement of disk latency that it makes at startup for short timeouts.
	heartbeatTimeout = 300 * time.Millisecond
	startStopTimeout = 30 * time.Second // generous, for a busy machine
)

// Config configures a test master.
type Config struct {
	// Dir is the master's data directory. If it is empty, a temporary directory is used, which
	// Close removes.
	Dir string
	// Logger receives the logs of the master and its workers. If it is nil, they are discarded.
	Logger *slog.Logger
	// MaxPayload and MaxResult are the sizes in bytes above which payloads and results are
	// transferred as blobs. They are at most 1 MiB. Zero means the default of 64 KiB.
	//
	// A client always sends a payload of up to 64 KiB inline. If MaxPayload is lower than that, the
	// master therefore rejects a payload whose size lies between the two.
	MaxPayload, MaxResult int
}

// Master is a single-master cluster that runs in this process.
type Master struct {
	cfg      Config
	ownsDir  bool
	raftAddr string
	grpcAddr string
	ports    []*testport.Port

	closeCtx       context.Context // cancelled by Close
	cancelCloseCtx context.CancelFunc
	skipLoops      sync.WaitGroup // the goroutines of SkipWaits
	skipMu         sync.Mutex     // held while the clock is moved
	// clockOffset is how far the master's clock is ahead of real time, in nanoseconds.
	clockOffset atomic.Int64
	// totalAdvanced is the sum of the time that Advance and SkipWaits have skipped, in nanoseconds.
	// Unlike clockOffset, it does not include any drift of the master's clock.
	totalAdvanced atomic.Int64

	mu      sync.Mutex
	srv     *server.Server // nil while the master is stopped
	client  *client.Client
	workers []*Worker
	closed  bool
}

// Start starts a master in a temporary directory, and closes it when the test finishes.
func Start(tb testing.TB) *Master {
	tb.Helper()
	m, err := Open(Config{Dir: tb.TempDir()})
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := m.Close(); err != nil {
			tb.Error(err)
		}
	})
	return m
}

// Open starts a master and waits until it is the leader. Call Close to shut it down.
func Open(cfg Config) (*Master, error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	m := &Master{cfg: cfg, ownsDir: cfg.Dir == ""}
	m.closeCtx, m.cancelCloseCtx = context.WithCancel(context.Background())
	if m.ownsDir {
		dir, err := os.MkdirTemp("", "tasktest-")
		if err != nil {
			return nil, fmt.Errorf("start test master: %w", err)
		}
		m.cfg.Dir = dir
	}
	if err := m.open(); err != nil {
		return nil, errors.Join(fmt.Errorf("start test master: %w", err), m.Close())
	}
	return m, nil
}

func (m *Master) open() error {
	for _, addr := range []*string{&m.raftAddr, &m.grpcAddr} {
		port, err := testport.Reserve()
		if err != nil {
			return err
		}
		*addr, m.ports = port.Addr, append(m.ports, port)
	}
	var err error
	if m.srv, err = m.startServer(); err != nil {
		return err
	}
	m.client, err = client.New(client.Config{Masters: m.Addrs(), Logger: m.cfg.Logger})
	return err
}

// startServer starts a server on the master's addresses, and waits until it is the leader.
func (m *Master) startServer() (*server.Server, error) {
	nodeCfg := cluster.DefaultConfig()
	nodeCfg.Name, nodeCfg.DataDir = "n1", filepath.Join(m.cfg.Dir, "n1")
	nodeCfg.Bind, nodeCfg.GRPC = m.raftAddr, m.grpcAddr
	nodeCfg.Peers = []cluster.Peer{{Name: nodeCfg.Name, Raft: m.raftAddr}}
	nodeCfg.Heartbeat = heartbeatTimeout
	nodeCfg.Version = "tasktest"
	nodeCfg.Logger = m.cfg.Logger
	apiCfg := rpc.DefaultConfig()
	apiCfg.Logger = m.cfg.Logger
	owner, _ := localuser.Self() // nil on a system that cannot tell users apart
	nodeCfg.Owner, apiCfg.Owner = owner, owner
	if m.cfg.MaxPayload > 0 {
		apiCfg.MaxPayload = m.cfg.MaxPayload
	}
	if m.cfg.MaxResult > 0 {
		apiCfg.MaxResult = m.cfg.MaxResult
	}
	nodeCfg.PushDialer = rpc.NewPushDialer(apiCfg)
	ctx, cancel := context.WithTimeoutCause(context.Background(), startStopTimeout, fmt.Errorf("not within %s", startStopTimeout))
	defer cancel()
	listeners, err := server.Listen(ctx, server.Addrs{GRPC: m.grpcAddr})
	if err != nil {
		return nil, err
	}
	s, err := server.Start(ctx, server.Config{Node: nodeCfg, API: apiCfg, HandOver: startStopTimeout}, listeners)
	if err != nil {
		return nil, err
	}
	if err := awaitLeadership(ctx, s.Node()); err != nil {
		return nil, errors.Join(err, s.Stop())
	}
	if m.clockOffset.Load() > 0 {
		if err := m.restoreClock(ctx, s.Node()); err != nil {
			return nil, errors.Join(err, s.Stop())
		}
	}
	return s, nil
}

func awaitLeadership(ctx context.Context, node *cluster.Node) error {
	for {
		l, changed := node.Leader()
		if l.Self {
			return nil
		}
		select {
		case <-changed:
		case <-node.Done():
			return node.Err()
		case <-ctx.Done():
			return fmt.Errorf("wait for the master to lead: %w", context.Cause(ctx))
		}
	}
}

// Addrs returns the master's gRPC address, in the form that client.Config and worker.Config expect.
func (m *Master) Addrs() []string { return []string{m.grpcAddr} }

// Client returns a client that is connected to the master. [Master.Close] closes it.
func (m *Master) Client() *client.Client { return m.client }

// Stop simulates an outage. Calls block and handlers keep running until [Master.Restart].
func (m *Master) Stop() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stopLocked()
}

func (m *Master) stopLocked() error {
	srv := m.srv
	m.srv = nil
	if srv == nil {
		return nil
	}
	if err := srv.Stop(); err != nil {
		return fmt.Errorf("stop test master: %w", err)
	}
	return nil
}

// Restart starts the master again with the same addresses and data. If the master is still running,
// it is stopped first.
func (m *Master) Restart() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return errors.New("restart test master: it is closed")
	}
	if err := m.stopLocked(); err != nil {
		return err
	}
	var err error
	if m.srv, err = m.startServer(); err != nil {
		return fmt.Errorf("restart test master: %w", err)
	}
	return nil
}

// Close drains the workers, closes the client and shuts down the master.
func (m *Master) Close() error {
	m.cancelCloseCtx()
	m.skipLoops.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil
	}
	m.closed = true
	var errs []error
	for _, w := range m.workers {
		errs = append(errs, w.Stop())
	}
	if m.client != nil {
		errs = append(errs, m.client.Close())
	}
	errs = append(errs, m.stopLocked())
	for _, port := range m.ports {
		port.Release()
	}
	if m.ownsDir {
		errs = append(errs, os.RemoveAll(m.cfg.Dir))
	}
	return errors.Join(errs...)
}
