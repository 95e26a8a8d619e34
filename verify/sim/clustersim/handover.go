package clustersim

import (
	"context"
	"errors"
	"time"

	masterfault "github.com/taskraft/taskraft/cluster/fault"
)

// handOver asks the leader to transfer its leadership to the named master, or to the best follower
// if to is empty.
func (n *nemesis) handOver(to string) {
	for _, m := range n.masters {
		node, _ := m.runningNode()
		if node == nil || !m.isLeader() {
			continue
		}
		n.wg.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			defer cancel()
			switch err := node.Transfer(ctx, to); {
			case err == nil:
				n.reached("leadership handed over")
			case to != "" && errors.Is(err, masterfault.ErrNoSuccessor):
				n.reached("laggard refused as the leader")
			}
		})
	}
}

// handOverToLaggard kills a follower for so long that the leader tries to reach it only every few
// seconds. After the follower has restarted, and while it still lacks entries, the nemesis
// repeatedly asks the leader to transfer the leadership to that follower. The nemesis then deposes
// the leader, which may be elected again (hashicorp/raft#696).
func (n *nemesis) handOverToLaggard() {
	for _, i := range n.rng.Perm(len(n.masters)) {
		m := n.masters[i]
		if m.isLeader() {
			continue
		}
		down := 15*time.Second + n.randomDuration(n.rng, 15*time.Second)
		if !m.kill(false, down) {
			return
		}
		_ = sleep(context.Background(), down)
		for range 4 {
			_ = sleep(context.Background(), 200*time.Millisecond+n.randomDuration(n.rng, time.Second))
			n.handOver(masterName(i))
		}
		for _, o := range n.masters {
			if o.isLeader() {
				n.firewall(o, 2*leaderLease)
			}
		}
		return
	}
}
