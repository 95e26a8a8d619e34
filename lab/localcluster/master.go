package localcluster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// probeTimeout limits one status request to a master, because a frozen master never responds.
const probeTimeout = 250 * time.Millisecond

// Master is one master of a Cluster. Each Start replaces its process, while its name, addresses and
// data stay the same.
type Master struct {
	Name       string
	GRPC, Raft string
	// Bind, if set, is the address at which the master listens for Raft traffic. The other masters
	// still dial Raft, where a proxy must listen. Set it before the first Start.
	Bind string
	HTTP string
	// Binary, if set, is the program that the next Start runs instead of the cluster's binary, such
	// as another version.
	Binary string
	// Net is the network namespace that the master runs in. If nil, it runs in the namespace of
	// this process.
	Net *os.File
	// Args are extra flags for this master only.
	Args []string

	cluster               *Cluster
	joinedExistingCluster bool
	membershipFlags       []string   // the flags with which the master founds or joins the cluster; nil means --peers
	mu                    sync.Mutex // guards the fields below
	key                   clusterKey // the key that the current process was started with
	process               *Process
	conn                  *grpc.ClientConn
}

// Start starts the master's process. Any previous process must have exited.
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
	if runtime.GOOS != "linux" { // a master without a key would not start
		args = append(args, "--same-user=false")
	}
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

// Process returns the current or most recent process, or nil before the first Start.
func (m *Master) Process() *Process {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.process
}

// Running reports whether the master's process was started and has not exited.
func (m *Master) Running() bool {
	p := m.Process()
	return p != nil && p.Running()
}

// Kill sends SIGKILL to the master, and waits until it has exited.
func (m *Master) Kill() error { return m.Process().Kill() }

// Stop sends SIGTERM to the master, and waits until it has exited.
func (m *Master) Stop() error { return m.Process().Stop(stopGracePeriod) }

// Status probes a master that may be down or frozen, and times out after probeTimeout. A healthy
// master on a busy machine can take longer, so call Status in a loop, or use AwaitStatus.
func (m *Master) Status(ctx context.Context) (*taskraftv1.GetStatusResponse, error) {
	return m.status(ctx, probeTimeout)
}

// AwaitStatus returns the status of a master that is known to be running. It waits up to a minute
// for the response.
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

// dial returns the connection to the master, which it creates on first use.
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

// Tasks returns a client for the master's TaskService.
func (m *Master) Tasks() (taskraftv1.TaskServiceClient, error) {
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	return taskraftv1.NewTaskServiceClient(conn), nil
}

// Events returns a client for the master's EventService.
func (m *Master) Events() (taskraftv1.EventServiceClient, error) {
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	return taskraftv1.NewEventServiceClient(conn), nil
}
