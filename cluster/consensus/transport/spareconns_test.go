package transport

import (
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/transport/transporttest"
)

// Spare connections carry Raft's next RPCs without a dial, and dead ones are not handed out.
func TestSpareConnections(t *testing.T) {
	ctx := testContext(t)
	wire := new(transporttest.Net)
	cfg := testConfig()
	cfg.Dial = wire.Dial
	n1, n2 := listen(t, "n1/a", cfg), listen(t, "n2/b", testConfig())
	for _, p := range []*Port{n1, n2} {
		if _, err := p.Raft(nil); err != nil {
			t.Fatal(err)
		}
	}
	to := n2.self()
	ready := func() int {
		n1.mu.Lock()
		defer n1.mu.Unlock()
		return len(n1.spareConns[to])
	}
	n1.MaintainSpareConns(ctx, []Peer{to})
	n1.MaintainSpareConns(ctx, []Peer{to})
	if got, dials := ready(), wire.Dials(to.Addr); got != spareConnsPerPeer || dials != spareConnsPerPeer {
		t.Fatalf("%d connections are ready after %d dials, want %d of both", got, dials, spareConnsPerPeer)
	}
	c, err := n1.raft.stream.Dial(JoinAddr(to.ID, to.Addr), 20*time.Second)
	if err != nil || wire.Dials(to.Addr) != spareConnsPerPeer {
		t.Fatalf("raft's dial: %v after %d dials, want none but the first", err, wire.Dials(to.Addr))
	}
	c.Close()
	wire.Reject(to.Addr)
	eventually(t, "dead connections are forgotten", func() bool { return ready() == 0 })
	if c := n1.takeSpareConn(to); c != nil {
		t.Error("a dead connection was handed out")
	}
	wire.Allow(to.Addr)
	n1.MaintainSpareConns(ctx, []Peer{to})
	n1.MaintainSpareConns(ctx, nil)
	eventually(t, "connections to a former member end", func() bool {
		n2.mu.Lock()
		defer n2.mu.Unlock()
		return len(n2.conns) == 0
	})
}
