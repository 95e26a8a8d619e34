package cluster

import (
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

func TestCompactFreesTheSpaceOfDeletedTasks(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 1, withTasksOnDisk)
	c.startAll()
	c.submitSpilledTasks()
	c.takeSnapshot(0)
	c.takeSnapshot(0)
	var ids []uint64
	for id := range uint64(2047) { // one task remains, and must not keep its whole spill file alive
		ids = append(ids, id+2)
	}
	c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}})
	c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: ids}}})
	n := c.nodes[0]
	eventually(t, "the tasks' space is free", func() bool { // cleanups may be late on a busy machine
		_, after, err := n.Compact(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return after < 4<<20
	})
	c.crash(0)
	n = c.start(0)
	if c.submit("") == 0 || !hasTask(n, 1) {
		t.Error(invariant.Violation("S1", "the task that was left is gone"))
	}
	c.checkDigestsEqual()
}

// Raft takes no snapshot between a restart and the first entry that it applies.
func TestCompactOnARestartedFollowerOfAnIdleCluster(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, withSteadyLeader)
	c.startAll()
	id := c.submit("")
	f := c.follower()
	c.checkTasksReplicated(id)
	c.takeSnapshot(f)
	c.stop(f)
	n := c.start(f)
	if err := n.CatchUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, _, err := n.Compact(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestCompactDeletesALogOfFewLargeEntries(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, func(i int, cfg *Config) {
		withTasksOnDisk(i, cfg)
		cfg.hooks.minTrailingEntries = snapshots.MinTrailingEntries
	})
	c.startAll()
	c.submitSpilledTasks()
	n := c.nodes[0]
	if _, _, err := n.Compact(t.Context()); err != nil || n.store.Stats().Bytes > 5<<20 {
		t.Errorf("%d bytes of log are left: %v", n.store.Stats().Bytes, err)
	}
}
