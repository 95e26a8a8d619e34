package cluster

import (
	"context"
	"testing"
	"time"
)

// While the disk hangs, Raft is stuck in one snapshot and accepts no request for another. The
// goroutine that makes the request must not prevent the node from stopping.
func TestSnapshotRequestIsCancelableWhileDiskHangs(t *testing.T) {
	hung := make(chan struct{})
	armed := make(chan struct{})
	c := newTestCluster(t, 1, func(_ int, cfg *Config) {
		cfg.hooks.beforeWrite = func() error {
			select {
			case <-armed:
				<-hung
			default:
			}
			return nil
		}
	})
	c.startAll()
	n := c.nodes[c.leader()]
	c.submit("a")
	close(armed)
	defer close(hung)
	ctx, cancel := context.WithCancel(t.Context())
	go func() { _, _, _ = n.Propose(ctx, submitCommand("b")) }()
	ended := make(chan error)
	for range 2 {
		go func() { ended <- n.raftNode.Load().snapshots.Take(ctx) }()
	}
	time.AfterFunc(200*time.Millisecond, cancel)
	for range 2 {
		select {
		case <-ended:
		case <-time.After(testTimeout):
			t.Fatal("a snapshot is waited for although the node ends")
		}
	}
}
