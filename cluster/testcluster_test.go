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

// newTestCluster configures n masters without starting them. adjust, if not nil, modifies each
// master's configuration.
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
	cfg.Name = list[i].Name
	cfg.Bind = list[i].Raft
	cfg.Peers = list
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

// testOutput discards writes once its test has finished. A node whose disk has failed abandons
// Raft, which may log later.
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

// stop stops a node gracefully.
func (c *testCluster) stop(i int) {
	c.t.Helper()
	if err := c.nodes[i].Stop(c.t.Context()); err != nil {
		c.t.Fatalf("stop %s: %v", c.cfgs[i].Name, err)
	}
	c.nodes[i] = nil
}

// crash stops a node without transferring leadership.
func (c *testCluster) crash(i int) {
	c.nodes[i].shutdown(nil)
	c.nodes[i] = nil
}

// leader waits until a running node is serving as the leader, and returns its index.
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

// follower waits until a running follower knows the leader, and returns its index.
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

// awaitLeaderWatched waits until all followers are watching the leader's process. A follower that
// has only just learned of the leader would miss its death, and rely on Raft's timers.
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

// submit submits one task to the leader, and returns its id. It retries after the errors that a
// change of leader causes.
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

// hasTask reports whether a node's local state has the task.
func hasTask(n *Node, id uint64) (found bool) {
	_, _ = n.Read(context.Background(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) {
		task, _ := m.Task(id)
		found = task != nil
	})
	return found
}

// checkTasksReplicated checks that the leader has the given acknowledged tasks, and waits until all
// running nodes have them. The linearizable read distinguishes a lost task from a slow node.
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

// checkDigestsEqual waits until all running nodes have applied the same entries, and checks that
// their states are equal (C1).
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
			first = sum
			at = index
			some = true
		}
		return true
	})
}

// withSteadyLeader lengthens the heartbeat timeout, for tests that write a lot and expect every
// write to succeed. Their masters share one process, which a busy machine can stall for longer than
// the default timeout, so that the leader would step down.
func withSteadyLeader(_ int, cfg *Config) { cfg.Heartbeat = 5 * time.Second }

// testTimeout is far longer than any operation takes on a busy machine.
const testTimeout = 60 * time.Second

// eventually polls until ok returns true, and fails the test after testTimeout.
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

// awaitFault waits until a node stops with a fault of the given kind, and returns the fault.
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

// logsToApply returns the batch that Raft would pass to the state machine for the entry at index.
// It returns nil for the types of entries that Raft does not pass on.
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
