package localcluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// probeTimeout bounds one question to a master: a frozen one does not answer.
const probeTimeout = 250 * time.Millisecond

// Master is one master of a Cluster. Its process is replaced by every Start, its
// name, addresses and data stay.
type Master struct {
	Name       string
	GRPC, Raft string
	// Bind is where the master listens for the others if that is not Raft, where
	// they dial it: a proxy stands between. Set before the first Start.
	Bind string
	HTTP string
	// Binary is the program of the next Start if it is not the cluster's: another
	// version.
	Binary string
	// Net is the network namespace that its process runs in, nil for ours.
	Net *os.File
	// Args are further flags of this master alone.
	Args []string

	cluster         *Cluster
	joined          bool       // later, to a cluster that existed
	membershipFlags []string   // flags by which it enters the cluster; nil: --peers
	mu              sync.Mutex // guards the rest
	key             clusterKey // of its process
	process         *Process
	conn            *grpc.ClientConn
}

// Start starts the master's process; the one before must have ended.
func (m *Master) Start() error {
	membershipFlags := m.membershipFlags
	if membershipFlags == nil {
		membershipFlags = []string{"--peers", m.cluster.peersFlag()}
	}
	args := slices.Concat([]string{
		"master", "--name", m.Name,
		"--data-dir", filepath.Join(m.cluster.dir, m.Name),
		"--grpc-addr", m.GRPC, "--http-addr", m.HTTP,
	}, membershipFlags, m.cluster.args, m.Args)
	if m.Bind == "" {
		args = append(args, "--raft-addr", m.Raft)
	} else {
		args = append(args, "--raft-addr", m.Bind, "--advertise-raft", m.Raft)
	}
	p, err := Start(Spec{
		Name: m.Name, Path: cmp.Or(m.Binary, m.cluster.binary), Args: args, Env: slices.Concat(m.cluster.Env, m.cluster.key.env), Net: m.Net,
		Log: filepath.Join(m.cluster.dir, m.Name+".log"),
	})
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.process = p
	if m.conn != nil && m.key.creds != m.cluster.key.creds {
		err = m.conn.Close()
		m.conn = nil
	}
	m.key = m.cluster.key
	return err
}

// Process returns the present or last process, nil before the first Start.
func (m *Master) Process() *Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

// Running reports whether the master's process was started and has not ended.
func (m *Master) Running() bool {
	p := m.Process()
	return p != nil && p.Running()
}

// Kill ends the master with SIGKILL and waits until it is gone.
func (m *Master) Kill() error { return m.Process().Kill() }

// Stop ends the master with SIGTERM and waits until it is gone.
func (m *Master) Stop() error { return m.Process().Stop(stopGracePeriod) }

// Status probes a master that may be down or frozen, and gives up after a moment. A healthy master on a busy machine
// can take longer, so call it in a loop, or use AwaitStatus.
func (m *Master) Status(ctx context.Context) (*taskraftv1.GetStatusResponse, error) {
	return m.status(ctx, probeTimeout)
}

// AwaitStatus returns the status of a master that is known to run. It waits up to a minute for the answer.
func (m *Master) AwaitStatus(ctx context.Context) (*taskraftv1.GetStatusResponse, error) {
	return m.status(ctx, time.Minute, grpc.WaitForReady(true))
}

func (m *Master) status(ctx context.Context, timeout time.Duration, options ...grpc.CallOption) (*taskraftv1.GetStatusResponse, error) {
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return taskraftv1.NewClusterServiceClient(conn).GetStatus(ctx, &taskraftv1.GetStatusRequest{}, options...)
}

func (m *Master) digest(ctx context.Context) (*taskraftv1.GetStateDigestResponse, error) {
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	return taskraftv1.NewClusterServiceClient(conn).GetStateDigest(ctx, &taskraftv1.GetStateDigestRequest{})
}

// dial returns the connection to the master, made at the first call.
func (m *Master) dial() (*grpc.ClientConn, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conn != nil {
		return m.conn, nil
	}
	reconnectBackoff := backoff.Config{BaseDelay: 10 * time.Millisecond, Multiplier: 1.5, MaxDelay: 100 * time.Millisecond}
	conn, err := grpc.NewClient(m.GRPC,
		grpc.WithTransportCredentials(m.key.credentials()),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnectBackoff, MinConnectTimeout: probeTimeout}),
		grpc.WithIdleTimeout(0))
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", m.Name, err)
	}
	m.conn = conn
	return conn, nil
}

func (m *Master) close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.conn == nil {
		return nil
	}
	conn := m.conn
	m.conn = nil
	return conn.Close()
}

// Tasks returns the master's TaskService, as any client has it.
func (m *Master) Tasks() (taskraftv1.TaskServiceClient, error) {
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	return taskraftv1.NewTaskServiceClient(conn), nil
}

// Events returns the master's EventService.
func (m *Master) Events() (taskraftv1.EventServiceClient, error) {
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	return taskraftv1.NewEventServiceClient(conn), nil
}
