package cluster

import (
	"bytes"
	"errors"
	"testing"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// TestBackupAndRestore restores a backup of one cluster into another cluster of three masters. All
// three must have the restored state, but must not reuse the old cluster's fencing tokens or
// members.
func TestBackupAndRestore(t *testing.T) {
	old := newTestCluster(t, 1, nil)
	old.startAll()
	first, second := old.submit("a"), old.submit("b")
	var file bytes.Buffer
	info, err := old.nodes[0].Backup(t.Context(), 0, &file)
	if err != nil {
		t.Fatal(err)
	}
	lost := old.submit("after the backup")
	if info.ClusterID != old.nodes[0].ClusterID() || info.Index == 0 {
		t.Errorf("the backup says %+v", info)
	}

	c := newTestCluster(t, 3, nil)
	c.startAll()
	at := c.leader()
	lead := c.nodes[at]
	if _, err := c.nodes[c.follower()].Restore(t.Context(), bytes.NewReader(file.Bytes())); err == nil {
		t.Error("a follower restored")
	}
	for _, bad := range [][]byte{nil, []byte("hello, this is no backup"), file.Bytes()[:file.Len()/2], flipMiddleBit(file.Bytes())} {
		if _, err := lead.Restore(t.Context(), bytes.NewReader(bad)); !errors.Is(err, backup.ErrNotBackup) && !errors.Is(err, backup.ErrDamaged) {
			t.Errorf("%d bytes that are no whole backup: %v", len(bad), err)
		}
	}
	cluster := lead.ClusterID()
	if _, err := lead.Restore(t.Context(), bytes.NewReader(file.Bytes())); err != nil {
		t.Fatal(err)
	}
	c.checkTasksReplicated(first, second)
	for _, n := range c.nodes {
		if hasTask(n, lost) || n.ClusterID() != cluster || cluster == info.ClusterID {
			t.Errorf("%s: has a task from after the backup (%v), or a wrong cluster id %s", n.cfg.Name, hasTask(n, lost), n.ClusterID())
		}
	}
	if id := c.submit("new"); id <= 1_000_000_000 {
		t.Errorf("task id %d may have been given out by the old cluster", id)
	}
	if _, err := c.nodes[c.leader()].Restore(t.Context(), bytes.NewReader(file.Bytes())); !errors.Is(err, fault.ErrNotEmpty) {
		t.Errorf("restored over tasks: %v", err)
	}
	c.checkDigestsEqual()
	// The restored state survives a restart of all masters, and the cluster keeps working.
	for i := range c.nodes {
		c.crash(i)
	}
	c.startAll()
	c.submit("after the restart")
	c.checkTasksReplicated(first, second)
	for _, n := range c.nodes {
		var fence uint64
		_, _ = n.Read(t.Context(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { fence = m.LastFence() })
		if fence < 1<<40 {
			t.Error(invariant.Violation("S6", "%s goes on with fence %d, which the old cluster may have given out", n.cfg.Name, fence))
		}
	}
	eventually(t, "the members are the new ones", func() bool { return len(c.nodes[c.leader()].state.Members()) == 3 })
	c.checkDigestsEqual()
}

func flipMiddleBit(b []byte) []byte {
	bad := bytes.Clone(b)
	bad[len(bad)/2] ^= 1
	return bad
}
