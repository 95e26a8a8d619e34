package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
)

func TestDamagedMembershipOfASnapshotIsRepaired(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, withTasksOnDisk)
	c.startAll()
	c.submit("task")
	folder := c.takeSnapshot(0)
	flipBitAt(t, filepath.Join(folder, "meta.json"), []byte(`0,"ID":"n1/`)) // corrupts the member's Suffrage field
	if found := scrubAndRepair(t, c.nodes[0]); found != 1 {
		t.Errorf("damage is found %d times", found)
	}
	if _, err := os.Stat(folder); err == nil {
		t.Error("the damaged snapshot still takes disk space")
	}

	folder = c.takeSnapshot(0)
	flipBitAt(t, filepath.Join(folder, snapshots.SealName), nil)
	if list, err := c.nodes[0].raftNode.Load().snapshots.Snapshots.List(); len(list) == 0 || list[0].ID != filepath.Base(folder) {
		t.Errorf("a damaged seal has discarded its snapshot: %v", err)
	}
}
