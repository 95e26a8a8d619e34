package e2e

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/clock/sleep"
	"github.com/taskraft/taskraft/lab/localcluster"
)

// idleConnCount is how many connections say nothing, on all ports of three masters.
const idleConnCount = 9_999

// TestFailoverWithIdleUnauthenticatedConnections has ten thousand connections of one address, which say nothing and
// come back when they are closed, at all ports of a locked cluster while leaders are killed. The
// masters elect the next one, and work goes on.
func TestFailoverWithIdleUnauthenticatedConnections(t *testing.T) {
	c, key := newLockedCluster(t)
	startWorker(t, c, "w1", c.Addrs(), "--queue", "keyed", "--slots", "4")
	l := startLoadWithClient(t, clientWithKey(t, c.Addrs(), key), "keyed", 25*time.Millisecond)
	tally := localcluster.NewTally()
	awaitProgress(t, c, tally)

	ctx, cancel := context.WithCancel(t.Context())
	var everConnected, openConns atomic.Int64
	var wg sync.WaitGroup
	for i := range idleConnCount {
		m := c.Masters()[i%3]
		addr := []string{m.Raft, m.GRPC, m.HTTP}[i/3%3]
		wg.Go(func() { holdIdleConnection(ctx, addr, sync.OnceFunc(func() { everConnected.Add(1) }), &openConns) })
	}
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 10*time.Millisecond, "all strangers have come", func() bool {
		return everConnected.Load() == idleConnCount
	}))
	for range 3 {
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		killAndRestart(t, c, leader)
		awaitProgress(t, c, tally)
	}
	t.Logf("%d strangers are connected after the last kill", openConns.Load())
	cancel()
	wg.Wait()
	l.finish(t)
	l.checkResults(t, c, tally, nil)
}

// holdIdleConnection keeps a connection until ctx ends, and makes another when the master closes it or is
// dead. It calls came when it has one, and counts it in there.
func holdIdleConnection(ctx context.Context, addr string, onConnect func(), openConns *atomic.Int64) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}
	for {
		if conn, err := dialer.DialContext(ctx, "tcp", addr); err == nil {
			onConnect()
			openConns.Add(1)
			stop := context.AfterFunc(ctx, func() { conn.Close() })
			_, _ = conn.Read(make([]byte, 1))
			stop()
			conn.Close()
			openConns.Add(-1)
		}
		if sleep.For(ctx, time.Second) != nil {
			return
		}
	}
}
