package peer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// The client modes of JetStream. The server confirms a double ack. A plain ack is not confirmed,
// and its message is redelivered if the ack is lost.
const (
	wayDoubleAck      = "publish, double ack"
	wayPlainAck       = "publish, plain ack"
	wayAsyncDoubleAck = "async publish, double ack"
	wayAsyncPlainAck  = "async publish, plain ack"
	wayAtomicPlainAck = "atomic batches, plain ack"
)

const (
	natsServers  = 3
	streamName   = "BENCH"
	subject      = "bench.task"
	consumerName = "workers"
	// failoverCallTimeout is how long a call waits for a response before it is retried, in runs
	// that kill servers. The client's default is 5 s.
	failoverCallTimeout = 500 * time.Millisecond
)

// natsSystem is three servers with one stream of three replicas.
type natsSystem struct {
	setup      Setup
	syncAlways bool

	servers []*natsServer
	control *nats.Conn // for queries and setup
	js      jetstream.JetStream
	pool    []*nats.Conn // shared by the producers
	next    atomic.Int64

	mu    sync.Mutex // guards conns
	conns []*nats.Conn
}

// natsServer is one NATS server. The value outlives restarts of its process.
type natsServer struct {
	name, clientAddr, dir string
	args                  []string
	process               *localcluster.Process
}

func newNATS(syncAlways bool) func(Setup) System {
	return func(s Setup) System { return &natsSystem{setup: s, syncAlways: syncAlways} }
}

func (s *natsServer) start() error {
	self, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find my own program: %w", err)
	}
	s.process, err = localcluster.Start(localcluster.Spec{
		Name: s.name, Path: self, Args: s.args, Log: filepath.Join(s.dir, s.name+".out"),
	})
	return err
}

func (n *natsSystem) Start(ctx context.Context, dir string) error {
	ports, err := localcluster.FreePorts(2 * natsServers)
	if err != nil {
		return err
	}
	var routes []string
	for _, port := range ports[natsServers:] {
		routes = append(routes, loopbackAddr(port))
	}
	for i := range natsServers {
		name := fmt.Sprintf("s%d", i+1)
		s := &natsServer{name: name, clientAddr: loopbackAddr(ports[i]), dir: dir, args: []string{
			NATSServerCommand, "-name", name, "-store", filepath.Join(dir, name), "-log", filepath.Join(dir, name+".log"),
			"-port", strconv.Itoa(ports[i]), "-cluster-port", strconv.Itoa(ports[natsServers+i]),
			"-routes", strings.Join(routes, ","), "-sync-always=" + strconv.FormatBool(n.syncAlways),
		}}
		if err := s.start(); err != nil {
			return err
		}
		n.servers = append(n.servers, s)
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := n.createStream(ctx); err != nil {
		return fmt.Errorf("%w\n%s", err, n.servers[0].process.LogTail(2<<10))
	}
	return nil
}

// createStream connects, creates the stream and its consumer, and opens the producers' connections.
func (n *natsSystem) createStream(ctx context.Context) error {
	var err error
	if n.control, err = n.connect(""); err != nil {
		return err
	}
	if n.js, err = jetstream.New(n.control); err != nil {
		return err
	}
	cfg := jetstream.StreamConfig{
		Name: streamName, Subjects: []string{subject}, Replicas: natsServers, Storage: jetstream.FileStorage,
		Retention: jetstream.WorkQueuePolicy, AllowAtomicPublish: n.setup.Way == wayAtomicPlainAck,
	}
	err = n.retryUntilSuccess(ctx, "the stream is made", func(ctx context.Context) error {
		_, err := n.js.CreateOrUpdateStream(ctx, cfg)
		return err
	})
	if err != nil {
		return err
	}
	err = n.retryUntilSuccess(ctx, "the consumer is made", func(ctx context.Context) error {
		_, err := n.js.CreateOrUpdateConsumer(ctx, streamName, jetstream.ConsumerConfig{
			Durable: consumerName, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 1 << 16,
		})
		return err
	})
	if err != nil {
		return err
	}
	if err := n.waitForReplicas(ctx); err != nil {
		return err
	}
	for range min(maxClients, n.setup.Producers) {
		conn, err := n.connectToLeader(ctx)
		if err != nil {
			return err
		}
		n.pool = append(n.pool, conn)
	}
	return nil
}

// retryUntilSuccess retries call until it succeeds or ctx is done. Each try has a timeout of one
// second.
func (n *natsSystem) retryUntilSuccess(ctx context.Context, description string, call func(context.Context) error) error {
	var lastErr error
	err := localcluster.Poll(ctx, 100*time.Millisecond, description, func() bool {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		lastErr = call(ctx)
		return lastErr == nil
	})
	return errors.Join(err, lastErr)
}

// connect connects to the server whose client address is preferred, and fails over to the other
// servers. An empty address selects any server.
func (n *natsSystem) connect(preferred string) (*nats.Conn, error) {
	urls := []string{"nats://" + preferred}
	if preferred == "" {
		urls = nil
	}
	for _, s := range n.servers {
		if s.clientAddr != preferred {
			urls = append(urls, "nats://"+s.clientAddr)
		}
	}
	conn, err := nats.Connect(strings.Join(urls, ","), nats.DontRandomize(), nats.MaxReconnects(-1),
		nats.ReconnectWait(50*time.Millisecond), nats.Timeout(time.Second), nats.RetryOnFailedConnect(true))
	if err != nil {
		return nil, fmt.Errorf("connect to NATS: %w", err)
	}
	n.mu.Lock()
	n.conns = append(n.conns, conn)
	n.mu.Unlock()
	return conn, nil
}

// connectToLeader connects to the stream's leader, so that calls need no hop through another
// server.
func (n *natsSystem) connectToLeader(ctx context.Context) (*nats.Conn, error) {
	leader, err := n.leader(ctx)
	if err != nil {
		return nil, err
	}
	return n.connect(leader.clientAddr)
}

func (n *natsSystem) streamInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	s, err := n.js.Stream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	info := s.CachedInfo()
	if info.Cluster == nil {
		return nil, errors.New("the stream is in no cluster")
	}
	return info, nil
}

// leader returns the server that leads the stream.
func (n *natsSystem) leader(ctx context.Context) (*natsServer, error) {
	var leader *natsServer
	err := n.retryUntilSuccess(ctx, "the stream has a leader", func(ctx context.Context) error {
		info, err := n.streamInfo(ctx)
		if err != nil {
			return err
		}
		for _, s := range n.servers {
			if s.name == info.Cluster.Leader {
				leader = s
				return nil
			}
		}
		return fmt.Errorf("leader %q", info.Cluster.Leader)
	})
	return leader, err
}

// waitForReplicas waits until all replicas have caught up.
func (n *natsSystem) waitForReplicas(ctx context.Context) error {
	return n.retryUntilSuccess(ctx, "all replicas are current", func(ctx context.Context) error {
		info, err := n.streamInfo(ctx)
		if err != nil {
			return err
		}
		current := 0
		for _, r := range info.Cluster.Replicas {
			if r.Current && !r.Offline {
				current++
			}
		}
		if current != natsServers-1 {
			return fmt.Errorf("%d of %d followers are current", current, natsServers-1)
		}
		return nil
	})
}

func (n *natsSystem) KillLeader(ctx context.Context) (func(context.Context) error, error) {
	leader, err := n.leader(ctx)
	if err != nil {
		return nil, err
	}
	if err := leader.process.Kill(); err != nil {
		return nil, err
	}
	return func(ctx context.Context) error {
		if err := leader.start(); err != nil {
			return err
		}
		return n.waitForReplicas(ctx)
	}, nil
}

func (n *natsSystem) PIDs() []int {
	var pids []int
	for _, s := range n.servers {
		pids = append(pids, s.process.PID())
	}
	return pids
}

// Stop kills the servers, because their data is no longer needed.
func (n *natsSystem) Stop() error {
	n.mu.Lock()
	for _, conn := range n.conns {
		conn.Close()
	}
	n.mu.Unlock()
	var errs []error
	for _, s := range n.servers {
		if s.process.Running() {
			errs = append(errs, s.process.Kill())
		}
	}
	return errors.Join(errs...)
}
