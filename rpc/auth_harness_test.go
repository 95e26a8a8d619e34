package rpc_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/servertest"
	"github.com/taskraft/taskraft/server/sso"
)

// keyedMaster is a locked master. Its embedded clients authenticate with the cluster key.
type keyedMaster struct {
	*testMaster
	taskraftv1.TokenServiceClient
	taskraftv1.ScheduleServiceClient
	t    *testing.T
	addr string
	key  *trust.Key
	log  *logBuffer

	numWorkers int // worker ids generated so far
}

// logBuffer captures a master's log. Its Write and String methods are safe for concurrent use.
type logBuffer struct {
	mu sync.Mutex
	bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Buffer.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Buffer.String()
}

// startKeyedMaster runs a master with a cluster key until the test finishes.
func startKeyedMaster(t *testing.T, configure ...func(*cluster.Config)) *keyedMaster {
	t.Helper()
	key, err := trust.ParseKey(trust.NewKey())
	if err != nil {
		t.Fatal(err)
	}
	raft, err := localcluster.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	log := new(logBuffer)
	cfg := cluster.DefaultConfig()
	cfg.Name, cfg.DataDir = "n1", t.TempDir()+"/n1"
	cfg.Bind = raft
	cfg.Peers = []cluster.Peer{{Name: "n1", Raft: raft}}
	cfg.Negotiator = trust.NewNegotiator(newTestCredentials(t, trust.Master, key), false)
	cfg.Logger = slog.New(slog.DiscardHandler)
	for _, change := range configure {
		change(&cfg)
	}
	rc := rpc.DefaultConfig()
	rc.Logger = slog.New(slog.NewTextHandler(log, nil))
	rc.Negotiator = cfg.Negotiator
	rc.SSO = func(n *cluster.Node) rpc.SSO { return sso.New(n, cfg.Logger) }
	s := servertest.Start(t, server.Config{Node: cfg, API: rc}, server.Addrs{GRPC: servertest.AnyPort})
	s.AwaitLeadership(t)
	k := &keyedMaster{t: t, addr: s.Addrs.GRPC, key: key, log: log}
	k.testMaster = k.dialTLS(newTestCredentials(t, trust.Root, key).Client(trust.GRPC))
	k.node = s.Node
	k.TokenServiceClient, k.ScheduleServiceClient = taskraftv1.NewTokenServiceClient(k.conn), taskraftv1.NewScheduleServiceClient(k.conn)
	return k
}

// dialTLS returns clients that call the master with a TLS configuration.
func (k *keyedMaster) dialTLS(c *tls.Config, options ...grpc.DialOption) *testMaster {
	k.t.Helper()
	conn, err := grpc.NewClient(k.addr, append(options, grpc.WithTransportCredentials(credentials.NewTLS(c)))...)
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { conn.Close() })
	return &testMaster{
		TaskServiceClient: taskraftv1.NewTaskServiceClient(conn), WorkerServiceClient: taskraftv1.NewWorkerServiceClient(conn),
		QueueServiceClient: taskraftv1.NewQueueServiceClient(conn), ClusterServiceClient: taskraftv1.NewClusterServiceClient(conn),
		EventServiceClient: taskraftv1.NewEventServiceClient(conn),
		BatchServiceClient: taskraftv1.NewBatchServiceClient(conn), DeadServiceClient: taskraftv1.NewDeadServiceClient(conn),
		conn: conn,
	}
}

// createToken creates a token and returns its secret.
func (k *keyedMaster) createToken(name string, may ...string) string {
	k.t.Helper()
	resp, err := k.CreateToken(k.t.Context(), &taskraftv1.CreateTokenRequest{Name: name, May: may})
	if err != nil {
		k.t.Fatal(err)
	}
	return resp.GetSecret()
}

// dialWithTokenCert returns clients that authenticate with a token in the TLS handshake.
func (k *keyedMaster) dialWithTokenCert(line string) *testMaster {
	k.t.Helper()
	token, err := trust.ParseToken(line)
	if err != nil {
		k.t.Fatal(err)
	}
	creds, err := trust.FromToken(token)
	if err != nil {
		k.t.Fatal(err)
	}
	return k.dialTLS(creds.Client(trust.GRPC))
}

// bearerCredentials sends its first element as the bearer token of each call.
type bearerCredentials []string

func (b bearerCredentials) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + b[0]}, nil
}

func (bearerCredentials) RequireTransportSecurity() bool { return false }

// dialWithBearer returns clients that send a token as a bearer header.
func (k *keyedMaster) dialWithBearer(line string) *testMaster {
	return k.dialTLS(&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}, grpc.WithPerRPCCredentials(bearerCredentials{line}))
}
