package clustersim

import (
	"context"
	"errors"
	"time"

	masterfault "github.com/taskraft/taskraft/cluster/fault"
)

// handOver asks the leader to let the named master lead, or the best follower.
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

// handOverToLaggard kills a follower, starts it again after so long that the leader only tries
// to reach it every few seconds, and hands over to it repeatedly while it lacks entries. Then the
// leader is deposed, so that it may lead again (hashicorp/raft#696).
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
