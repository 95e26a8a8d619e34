package faktory_test

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/internal/security/trust"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/rpc/auth"
	"github.com/taskraft/taskraft/server"
	"github.com/taskraft/taskraft/server/faktory"
	"github.com/taskraft/taskraft/server/servertest"
	"github.com/taskraft/taskraft/server/web"
)

// testMaster is a real master that serves the Faktory protocol on loopback.
type testMaster struct {
	addr string
	node *cluster.Node
	api  grpc.ClientConnInterface
	root *auth.Caller // a caller with the cluster key
	tls  *tls.Config  // nil for plaintext
}

// startMasters starts a cluster of n masters, which runs until the test ends. The first master in
// the result is the leader.
func startMasters(t *testing.T, n int, change func(*faktory.Config)) []*testMaster {
	t.Helper()
	var peers []cluster.Peer
	for i := range n {
		raft, err := localcluster.FreeAddress()
		if err != nil {
			t.Fatal(err)
		}
		peers = append(peers, cluster.Peer{Name: fmt.Sprintf("n%d", i+1), Raft: raft})
	}
	var masters []*testMaster
	for i := range peers {
		masters = append(masters, runMaster(t, peers, i, change))
	}
	for {
		leader, changed := masters[0].node.Leader()
		for i, m := range masters {
			if leader.Name != "" && leader.Name == peers[i].Name {
				masters[0], masters[i] = m, masters[0]
				return masters
			}
		}
		select {
		case <-changed:
		case <-time.After(2 * time.Minute):
			t.Fatal("no leader after 2 minutes")
		}
	}
}

func runMaster(t *testing.T, peers []cluster.Peer, i int, change func(*faktory.Config), configure ...func(*cluster.Config)) *testMaster {
	t.Helper()
	port := faktory.Config{Name: peers[i].Name, Version: "test", Logger: slog.New(slog.DiscardHandler)}
	if change != nil {
		change(&port)
	}
	cfg := cluster.DefaultConfig()
	cfg.Name = peers[i].Name
	cfg.DataDir = t.TempDir()
	cfg.Peers = peers
	cfg.Bind = peers[i].Raft
	cfg.Negotiator, cfg.Logger = port.Negotiator, port.Logger
	for _, change := range configure {
		change(&cfg)
	}
	rc := rpc.DefaultConfig()
	rc.Logger, rc.Negotiator = cfg.Logger, cfg.Negotiator
	// Package frontend cannot set every field of the Faktory server's Config.
	frontends := func(_ *server.Config, node *cluster.Node, api *rpc.Server) server.Frontends {
		pages := web.NewServer(web.Config{
			Node: node, Conn: api.Local(), Callers: api.Authenticator(), Name: cfg.Name, MaxPayload: rc.MaxPayload, Negotiator: cfg.Negotiator, Logger: cfg.Logger,
		})
		port.Node, port.API = node, pages.API()
		port.Callers, port.MaxPayload = api.Authenticator(), rc.MaxPayload
		return server.Frontends{HTTP: pages, FWP: exhaustedPort{faktory.NewServer(port)}}
	}
	addrs := server.Addrs{GRPC: servertest.AnyPort, HTTP: servertest.AnyPort, FWP: servertest.AnyPort}
	s := servertest.Start(t, server.Config{Node: cfg, API: rc, Frontends: frontends}, addrs)
	root, err := s.API.Authenticator().Identify(auth.CallCredentials{Secure: true, Who: trust.Identity{Role: trust.Root}})
	if err != nil {
		t.Fatal(err)
	}
	return &testMaster{addr: s.Addrs.FWP, node: s.Node, api: s.API.Local(), root: root}
}

// exhaustedPort wraps the listener of a frontend in an exhaustedListener.
type exhaustedPort struct{ server.Frontend }

func (p exhaustedPort) Serve(l net.Listener) error {
	return p.Frontend.Serve(&exhaustedListener{Listener: l})
}

// exhaustedListener fails its first Accept with EMFILE, as if file descriptors had run out.
type exhaustedListener struct {
	net.Listener
	failed bool
}

func (l *exhaustedListener) Accept() (net.Conn, error) {
	if !l.failed {
		l.failed = true
		return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
	}
	return l.Listener.Accept()
}

// testClient speaks the Faktory protocol line by line.
type testClient struct {
	t *testing.T
	net.Conn
	r *bufio.Reader
}

// dial connects and returns the greeting.
func (m *testMaster) dial(t *testing.T) (*testClient, string) {
	t.Helper()
	var conn net.Conn
	var err error
	if m.tls == nil {
		conn, err = net.Dial("tcp", m.addr)
	} else {
		conn, err = tls.Dial("tcp", m.addr, m.tls)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	c := &testClient{t, conn, bufio.NewReader(conn)}
	return c, c.readReply()
}

// dialWorker connects and sends the HELLO of a worker process.
func (m *testMaster) dialWorker(t *testing.T, wid string) *testClient {
	t.Helper()
	c, _ := m.dial(t)
	c.expect("+OK", `HELLO {"v":2,"wid":"`+wid+`","hostname":"h","pid":7,"labels":["go"]}`)
	return c
}

// readReply returns the next reply: a line, the content of a bulk string, or "nil" for a null
// reply. If the read fails, it returns the error's text.
func (c *testClient) readReply() string {
	c.t.Helper()
	line, err := c.r.ReadString('\n')
	if err != nil {
		return err.Error()
	}
	line = strings.TrimSuffix(line, "\r\n")
	size, isBulk := strings.CutPrefix(line, "$")
	if !isBulk {
		return line
	}
	n, err := strconv.Atoi(size)
	if err != nil {
		c.t.Fatalf("a size of %q", size)
	}
	if n < 0 {
		return "nil"
	}
	b := make([]byte, n+2)
	if _, err := io.ReadFull(c.r, b); err != nil {
		c.t.Fatal(err)
	}
	return string(b[:n])
}

func (c *testClient) do(line string) string {
	c.t.Helper()
	if _, err := io.WriteString(c, line+"\r\n"); err != nil {
		return err.Error()
	}
	return c.readReply()
}

// expect sends each line, and checks that its reply starts with prefix.
func (c *testClient) expect(prefix string, lines ...string) {
	c.t.Helper()
	for _, line := range lines {
		if got := c.do(line); !strings.HasPrefix(got, prefix) {
			c.t.Errorf("%.120s: got %.300q, want %q", line, got, prefix)
		}
	}
}

// fetch sends FETCH and returns the job, or nil if there is none.
func (c *testClient) fetch(queues string) map[string]any {
	c.t.Helper()
	var job map[string]any
	if got := c.do(strings.TrimSpace("FETCH " + queues)); got != "nil" {
		if err := json.Unmarshal([]byte(got), &job); err != nil {
			c.t.Fatalf("FETCH %s: got %q", queues, got)
		}
	}
	return job
}

// newNegotiator returns the TLS negotiator of a master with a cluster key.
func newNegotiator(t *testing.T, name string, key *trust.Key) *trust.Negotiator {
	t.Helper()
	p, err := trust.FromKeys([]*trust.Key{key}, trust.Master, name, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	return trust.NewNegotiator(p, false)
}
