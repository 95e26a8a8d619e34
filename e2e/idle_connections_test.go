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

// idleConnCount is the total number of idle connections, which are spread over all ports of three
// masters.
const idleConnCount = 9_999

// TestFailoverWithIdleUnauthenticatedConnections opens ten thousand connections from one address to
// all ports of a locked cluster. They send nothing, and reconnect when they are closed. The test
// then kills leaders. The masters must still elect new ones, and tasks must keep completing.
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

// holdIdleConnection keeps a connection to addr open until ctx is done, without sending anything.
// It reconnects after a second if the master closes the connection or is down. It calls onConnect
// for each new connection, and counts the open one in openConns.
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
