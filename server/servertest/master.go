package servertest

import (
	"sync"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/rpc"
	"github.com/taskraft/taskraft/server"
)

// AnyPort is the address of a free port on loopback.
const AnyPort = "127.0.0.1:0"

const (
	// waitTimeout is how long a test waits for an election, or for the node to stop.
	waitTimeout  = time.Minute
	drainTimeout = 10 * time.Second
)

// Master is a running master.
type Master struct {
	Node  *cluster.Node
	Addrs server.Addrs
	// API and Frontends are the servers that the master started with. The fields are not updated if
	// the master replaces its servers after a hung disk write.
	API       *rpc.Server
	Frontends server.Frontends
	// Stop stops the master before the test ends.
	Stop func()
}

// Start runs a master at the given addresses until the test ends. It sets the advertised addresses
// and the timeouts of cfg. The test fails if a server fails or the shutdown is not clean.
func Start(t testing.TB, cfg server.Config, addrs server.Addrs) *Master {
	t.Helper()
	listeners, err := server.Listen(t.Context(), addrs)
	if err != nil {
		t.Fatal(err)
	}
	m := &Master{Addrs: listeners.Addrs()}
	cfg.Node.GRPC, cfg.Node.HTTP = m.Addrs.GRPC, m.Addrs.HTTP
	cfg.HandOver, cfg.LastCalls = waitTimeout, drainTimeout
	newFrontends := cfg.Frontends
	cfg.Frontends = func(cfg *server.Config, node *cluster.Node, api *rpc.Server) (f server.Frontends) {
		if newFrontends != nil {
			f = newFrontends(cfg, node, api)
		}
		// Record only the first servers. The master creates new ones after a hung disk write, and
		// storing those would race with the test's reads.
		if m.API == nil {
			m.API, m.Frontends = api, f
		}
		return f
	}
	s, err := server.Start(t.Context(), cfg, listeners)
	if err != nil {
		t.Fatal(err)
	}
	m.Node = s.Node()
	m.Stop = sync.OnceFunc(func() {
		if err := s.Stop(); err != nil {
			t.Errorf("stop master %s: %v", cfg.Node.Name, err)
		}
	})
	t.Cleanup(m.Stop)
	return m
}

// AwaitLeadership waits until the master is the leader.
func (m *Master) AwaitLeadership(t testing.TB) {
	t.Helper()
	for {
		leader, changed := m.Node.Leader()
		if leader.Self {
			return
		}
		select {
		case <-changed:
		case <-time.After(waitTimeout):
			t.Fatalf("no leader after %s", waitTimeout)
		}
	}
}
