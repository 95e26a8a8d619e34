package cluster

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/cluster/fault"
)

// Leadership is not transferred to a master that responds but cannot write entries. The leader
// keeps serving, and can transfer leadership to the other follower.
func TestLeadershipIsNotTransferredToLaggingMaster(t *testing.T) {
	var hangs [3]atomic.Bool
	release := make(chan struct{})
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		cfg.hooks.writeDeadline = testTimeout
		cfg.hooks.beforeWrite = func() error {
			if hangs[i].Load() {
				<-release
			}
			return nil
		}
	})
	c.startAll()
	c.submit("a")
	old := c.leader()
	laggard, other := (old+1)%3, (old+2)%3
	hangs[laggard].Store(true)
	c.submit("b")
	for range 2 {
		if err := c.nodes[old].Transfer(t.Context(), c.cfgs[laggard].Name); !errors.Is(err, fault.ErrNoSuccessor) {
			t.Errorf("handed over to a master without the last entry: %v", err)
		}
		c.submit("c")
	}
	if err := c.nodes[old].Transfer(t.Context(), ""); err != nil {
		t.Error(err)
	}
	if now := c.leader(); now != other {
		t.Errorf("n%d leads, not n%d", now+1, other+1)
	}
	hangs[laggard].Store(false)
	close(release)
	c.submit("d")
}
