package cluster

import (
	"context"
	"crypto/rand"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
)

// stalledConn blocks large writes until release is closed. Heartbeats are small enough to pass.
type stalledConn struct {
	net.Conn
	stalled func()
	release <-chan struct{}
}

func (c stalledConn) Write(b []byte) (int, error) {
	if len(b) > 1<<10 {
		c.stalled()
		<-c.release
	}
	return c.Conn.Write(b)
}

func TestLogIsKeptDuringASnapshotTransfer(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	var slow atomic.Pointer[string] // the address behind the slow link
	var inTransit atomic.Bool
	release := make(chan struct{})
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		withSteadyLeader(i, cfg)
		cfg.SnapshotBytes = 1 << 30
		cfg.TailBytes = 0
		cfg.hooks.minTrailingEntries = 1
		cfg.hooks.dial = func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if to := slow.Load(); err == nil && to != nil && *to == addr {
				conn = stalledConn{conn, func() { inTransit.Store(true) }, release}
			}
			return conn, err
		}
	})
	resume := sync.OnceFunc(func() { close(release) })
	defer resume()
	c.startAll()
	behind := c.follower()
	c.stop(behind)
	slow.Store(&c.cfgs[behind].Bind)
	lead := c.nodes[c.leader()]
	snapshot := func() {
		t.Helper()
		c.submitBulk(3)
		if err := lead.raftNode.Load().snapshots.Take(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	// Raft's deadline for a snapshot transfer grows with the snapshot's size. Random payloads keep
	// the snapshot large after compression.
	for range 100 {
		cmd := submitCommand("")
		cmd.GetSubmit().Tasks[0].Payload = make([]byte, 60<<10)
		rand.Read(cmd.GetSubmit().Tasks[0].Payload)
		if _, _, err := lead.Propose(t.Context(), cmd); err != nil {
			t.Fatal(err)
		}
	}
	snapshot()
	sent := peers.NewestSnapshot(lead.raftNode.Load().raft).Index
	c.start(behind)
	eventually(t, "the snapshot is in transit", func() bool {
		return inTransit.Load() && len(lead.raftNode.Load().transport.CatchingUp()) > 0
	})
	for range snapshots.RetainedSnapshots + 1 {
		snapshot()
	}
	if first := lead.store.Stats().First; first > sent {
		t.Errorf("the log begins at entry %d while a snapshot up to %d is in transit", first, sent)
	}
	resume()
	c.checkDigestsEqual()
	if n := c.nodes[behind].Status().Counters["snapshots_installed"]; n != 1 {
		t.Errorf("the follower installed %d snapshots, want 1", n)
	}
	eventually(t, "the follower no longer holds the log", func() bool { return len(lead.raftNode.Load().transport.CatchingUp()) == 0 })
	snapshot()
	if first := lead.store.Stats().First; first <= sent {
		t.Errorf("the log still begins at entry %d after the follower has caught up", first)
	}
}
