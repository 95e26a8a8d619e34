package cluster

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// testCluster is a cluster of real nodes in this process, over loopback and
// temporary directories.
type testCluster struct {
	t     *testing.T
	cfgs  []Config
	nodes []*Node
}

// newTestCluster prepares n masters; adjust changes each one's configuration.
func newTestCluster(t *testing.T, n int, adjust func(i int, c *Config)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, nodes: make([]*Node, n)}
	var list []peers.Peer
	for i := range n {
		list = append(list, peers.Peer{Name: fmt.Sprintf("n%d", i+1), Raft: freeAddr(t)})
	}
	for i := range n {
		cfg := testConfig(t, list, i)
		if adjust != nil {
			adjust(i, &cfg)
		}
		c.cfgs = append(c.cfgs, cfg)
	}
	t.Cleanup(func() {
		for _, x := range c.nodes {
			if x != nil {
				x.shutdown(nil)
			}
		}
	})
	return c
}

func testConfig(t *testing.T, list []peers.Peer, i int) Config {
	cfg := DefaultConfig()
	cfg.Name, cfg.Bind, cfg.Peers = list[i].Name, list[i].Raft, list
	cfg.GRPC, cfg.HTTP = "grpc."+cfg.Name+":1", "http."+cfg.Name+":2"
	cfg.DataDir = filepath.Join(t.TempDir(), cfg.Name)
	cfg.Version = "test"
	cfg.Logger = testLogger(t)
	return cfg
}

func testLogger(t *testing.T) *slog.Logger {
	level := slog.LevelInfo
	if testing.Verbose() {
		level = slog.LevelDebug
	}
	w := &testOutput{w: t.Output()}
	t.Cleanup(w.close)
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: level}))
}

// testOutput ends with its test: a node whose disk failed leaves Raft behind.
type testOutput struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *testOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(p)
}

func (o *testOutput) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w = io.Discard
}

// freeAddr returns a loopback address that nothing listens on, and that no other test gets.
func freeAddr(t *testing.T) string {
	t.Helper()
	addr, err := localcluster.FreeAddress()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func (c *testCluster) start(i int) *Node {
	c.t.Helper()
	n, err := Start(c.t.Context(), c.cfgs[i])
	if err != nil {
		c.t.Fatalf("start %s: %v", c.cfgs[i].Name, err)
	}
	c.nodes[i] = n
	return n
}

func (c *testCluster) startAll() {
	c.t.Helper()
	for i := range c.cfgs {
		c.start(i)
	}
}

// stop stops a node in good order.
func (c *testCluster) stop(i int) {
	c.t.Helper()
	if err := c.nodes[i].Stop(c.t.Context()); err != nil {
		c.t.Fatalf("stop %s: %v", c.cfgs[i].Name, err)
	}
	c.nodes[i] = nil
}

// crash ends a node without any hand-over.
func (c *testCluster) crash(i int) {
	c.nodes[i].shutdown(nil)
	c.nodes[i] = nil
}

// leader waits until one of the running nodes serves and returns its place.
func (c *testCluster) leader() int {
	c.t.Helper()
	at := -1
	eventually(c.t, "a leader serves", func() bool {
		for i, n := range c.nodes {
			if n == nil {
				continue
			}
			if l, _ := n.Leader(); l.Self {
				at = i
				return true
			}
		}
		return false
	})
	return at
}

// follower returns the place of a running node that does not lead, and waits
// until it knows the leader.
func (c *testCluster) follower() int {
	c.t.Helper()
	at := -1
	eventually(c.t, "a follower knows the leader", func() bool {
		for i, n := range c.nodes {
			if n == nil {
				continue
			}
			if l, _ := n.Leader(); !l.Self && l.GRPC != "" {
				at = i
				return true
			}
		}
		return false
	})
	return at
}

// awaitLeaderWatched waits until all followers watch the leader's process. One that does not yet,
// because it has just heard of the leader, does not see it die: then timers decide.
func (c *testCluster) awaitLeaderWatched() {
	c.t.Helper()
	eventually(c.t, "the followers watch the leader", func() bool {
		for _, n := range c.nodes {
			if n == nil {
				continue
			}
			if l, _ := n.Leader(); !l.Self && !n.raftNode.Load().failover.Stats().Watching {
				return false
			}
		}
		return true
	})
}

// submit puts one task through the leader, repeating what is safe to repeat.
func (c *testCluster) submit(requestID string) uint64 {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	for {
		res, _, err := c.nodes[c.leader()].Propose(ctx, submitCommand(requestID))
		if err == nil && len(res.IDs) == 1 {
			return res.IDs[0]
		}
		if _, moved := errors.AsType[*leader.NotLeaderError](err); !moved && !errors.Is(err, leader.ErrUncertain) {
			c.t.Fatalf("submit %s: %v %+v", requestID, err, res)
		}
	}
}

func submitCommand(requestID string) *fsmpb.Command {
	return &fsmpb.Command{
		Principal: "client:test",
		Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{
			{Queue: "default", Kind: "test", Payload: []byte(requestID), RequestId: requestID},
		}}},
	}
}

// hasTask reports whether a node's own table has the task.
func hasTask(n *Node, id uint64) (found bool) {
	_, _ = n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		task, _ := m.Task(id)
		found = task != nil
	})
	return found
}

// checkTasksReplicated checks that the leader has these acknowledged tasks, and waits until all running nodes have them.
// The linearizable read tells a lost task from a slow node.
func (c *testCluster) checkTasksReplicated(ids ...uint64) {
	c.t.Helper()
	for _, id := range ids {
		var task *fsm.Task
		eventually(c.t, "the leader answers", func() bool {
			_, err := c.nodes[c.leader()].Read(c.t.Context(), leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { task, _ = m.Task(id) })
			return err == nil
		})
		if task == nil {
			c.t.Fatal(invariant.Violation("S1", "task %d is lost", id))
		}
		for _, n := range c.nodes {
			eventually(c.t, "every master has the task", func() bool { return n == nil || hasTask(n, id) })
		}
	}
}

// checkDigestsEqual waits until all running nodes have applied the same entries and
// compares their tables (C1).
func (c *testCluster) checkDigestsEqual() {
	c.t.Helper()
	eventually(c.t, "equal digests", func() bool {
		var first [32]byte
		var at uint64
		some := false
		for _, n := range c.nodes {
			if n == nil {
				continue
			}
			index, sum, err := n.Digest(c.t.Context())
			if err != nil {
				c.t.Fatal(err)
			}
			if some && index != at {
				return false
			}
			if some && sum != first {
				c.t.Fatal(invariant.Violation("C1", "digests differ at index %d", index))
			}
			first, at, some = sum, index, true
		}
		return true
	})
}

// withSteadyLeader is for tests that write much and expect every write to succeed. Their masters share one process,
// which a busy machine can stall for longer than the default heartbeat timeout: the leader would step down.
func withSteadyLeader(_ int, cfg *Config) { cfg.Heartbeat = 5 * time.Second }

// testTimeout is far more than anything takes on a busy machine.
const testTimeout = 60 * time.Second

// eventually polls until ok, and fails the test after a long time.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for !ok() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("not in time: %s", what)
		}
	}
}

// awaitFault waits for a node's fatal error.
func awaitFault(t *testing.T, n *Node, kind fault.Kind) error {
	t.Helper()
	select {
	case <-n.Done():
	case <-time.After(testTimeout):
		t.Fatal("the node runs on")
	}
	f, ok := errors.AsType[*fault.Error](n.Err())
	if !ok || f.Kind != kind {
		t.Fatalf("the node ended with %v, want a fault of kind %d", n.Err(), kind)
	}
	return f
}

var discardLogger = slog.New(slog.NewTextHandler(io.Discard, nil))

func computeDigest(t *testing.T, m *fsm.Machine) [32]byte {
	t.Helper()
	h := sha256.New()
	if _, err := m.Snapshot().WriteTo(h); err != nil {
		t.Fatal(err)
	}
	return [32]byte(h.Sum(nil))
}

// logsToApply returns what Raft would hand to the table for one entry.
func logsToApply(t *testing.T, n *Node, index uint64) []*raft.Log {
	t.Helper()
	l := new(raft.Log)
	if err := n.store.GetLog(index, l); err != nil {
		t.Fatal(err)
	}
	if l.Type != raft.LogCommand && l.Type != raft.LogConfiguration {
		return nil
	}
	return []*raft.Log{l}
}

func wantFault(t *testing.T, err error, kind fault.Kind) {
	t.Helper()
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != kind {
		t.Errorf("got %v, want a fault of kind %d", err, kind)
	}
}
