package cluster

import (
	"fmt"
	"path/filepath"
	"testing"
)

// A master that copies a follower's snapshot can be ahead of the leader's snapshot, and of the next
// entry that the leader sends. It then has no log in which the leader could find a matching entry.
func TestRepairedSnapshotAheadOfTheLeaders(t *testing.T) {
	t.Parallel()
	const donor, damaged, lead = 0, 1, 2 // a master asks the others in the order of their names
	c := newTestCluster(t, 3, withTasksOnDisk)
	c.startAll()
	eventually(t, "n3 leads", func() bool {
		at := c.leader()
		if at != lead {
			_ = c.nodes[at].Transfer(t.Context(), c.cfgs[lead].Name) // rejected while n3 is catching up
		}
		return at == lead
	})
	submit := func(prefix string) {
		for i := range 10 {
			c.submit(fmt.Sprint(prefix, i))
		}
	}
	submit("a")
	c.checkDigestsEqual()
	c.takeSnapshot(lead)
	own := c.takeSnapshot(damaged)
	c.crash(damaged)
	flipBitAt(t, filepath.Join(own, "state.bin"), []byte("taskraft"))
	submit("b")
	last := c.nodes[lead].applier.Index()
	eventually(t, "n1 has applied the tasks", func() bool { return c.nodes[donor].applier.Index() >= last })
	c.takeSnapshot(donor)

	n := c.start(damaged)
	c.submit("after the repair")
	c.checkDigestsEqual()
	if repaired, installed := n.healer.Stats().Repaired, n.Status().Counters["snapshots_installed"]; repaired != 1 || installed != 0 {
		t.Errorf("%d repairs and %d snapshots from the leader, want 1 and 0", repaired, installed)
	}
}
