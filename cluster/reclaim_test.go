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
	c := newTestCluster(t, 1, onDisk)
	c.startAll()
	c.spilled()
	c.snapshot(0)
	c.snapshot(0)
	var ids []uint64
	for id := range uint64(2047) { // one stays, and must not keep its file
		ids = append(ids, id+2)
	}
	c.accepted(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}})
	c.accepted(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: ids}}})
	n := c.nodes[0]
	eventually(t, "the tasks' space is free", func() bool { // cleanups may be late on a busy machine
		_, after, err := n.Compact(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return after < 4<<20
	})
	c.crash(0)
	if n = c.start(0); c.submit("") == 0 || !has(n, 1) {
		t.Error(invariant.Violation("S1", "the task that was left is gone"))
	}
	c.sameDigest()
}

// Raft takes no snapshot between a restart and the first entry that it applies.
func TestCompactOnARestartedFollowerOfAnIdleCluster(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 3, steadyLeader)
	c.startAll()
	id := c.submit("")
	f := c.follower()
	c.kept(id)
	c.snapshot(f)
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
		onDisk(i, cfg)
		cfg.hooks.trailing = snapshots.MinTrailingEntries
	})
	c.startAll()
	c.spilled()
	n := c.nodes[0]
	if _, _, err := n.Compact(t.Context()); err != nil || n.store.Stats().Bytes > 5<<20 {
		t.Errorf("%d bytes of log are left: %v", n.store.Stats().Bytes, err)
	}
}
