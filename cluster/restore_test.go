package cluster

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/taskraft/taskraft/cluster/consensus/apply"
	"github.com/taskraft/taskraft/cluster/consensus/peers"
	"github.com/taskraft/taskraft/cluster/consensus/raftlogger"
	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// buildBackup returns the backup of a state machine at feature level 1 that has applied cmds.
func buildBackup(t *testing.T, cmds ...*fsmpb.Command) []byte {
	t.Helper()
	m := fsm.New()
	for i, c := range cmds {
		m.Apply(uint64(i+1), 1, &fsm.Entry{Level: 1, Term: 1, Now: 1, Commands: []*fsmpb.Command{c}})
	}
	var file bytes.Buffer
	if err := backup.Write(&file, backup.Info{}, m.Snapshot()); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func TestAwaitedAndPausedRestore(t *testing.T) {
	file := buildBackup(t, submitCommand("a"),
		&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "held", Paused: new(true)}}},
		&fsmpb.Command{Kind: &fsmpb.Command_SetSchedule{SetSchedule: &fsmpb.SetSchedule{Schedule: "often", Cron: "@every 1s"}}})
	c := newTestCluster(t, 1, func(_ int, cfg *Config) { cfg.AwaitRestore = true })
	c.startAll()
	n := c.nodes[c.leader()]
	if !slices.Contains(n.Status().Alarms, AlarmAwaitingRestore) {
		t.Errorf("alarms before the restore: %v", n.Status().Alarms)
	}
	o := restore.Options{Paused: true, ID: apply.RestoreID{7}}
	for range 2 { // the second call is a retry
		done, err := n.RestoreWith(t.Context(), bytes.NewReader(file), o)
		if err != nil || !slices.Equal(done.PausedQueues, []string{"held"}) || len(done.PausedSchedules) > 0 {
			t.Fatalf("%+v, %v", done, err)
		}
	}
	if _, err := n.Restore(t.Context(), bytes.NewReader(file)); !errors.Is(err, fault.ErrNotEmpty) {
		t.Errorf("another restore: %v", err)
	}
	if n.AwaitsRestore() || n.FeatureLevel() != fsm.Level {
		t.Errorf("afterwards it waits: %v, at feature level %d", n.AwaitsRestore(), n.FeatureLevel())
	}
	_, err := n.Read(t.Context(), leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) {
		for q := range m.QueuesAfter("") {
			if !q.Paused {
				t.Errorf("queue %s runs", q.Name)
			}
		}
		if !m.Schedule("often").Paused {
			t.Error("the schedule runs")
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// A backlog stays spilled to disk through backup, restore and recovery. The recovery also replays a
// restore that is in the log.
func TestRestoreKeepsBacklogOnDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	spools := func(dir string) []string {
		names, _ := filepath.Glob(filepath.Join(dir, "*"+datadir.SpoolPrefix+"*"))
		return names
	}
	old := newTestCluster(t, 1, nil)
	old.startAll()
	old.submitBacklog()
	var file bytes.Buffer
	if _, err := old.nodes[0].Backup(t.Context(), 0, &file); err != nil {
		t.Fatal(err)
	}
	c := newTestCluster(t, 1, withLocalSnapshots)
	c.startAll()
	if _, err := c.nodes[c.leader()].Restore(t.Context(), &file); err != nil {
		t.Fatal(err)
	}
	if len(spools(c.cfgs[0].DataDir)) == 0 {
		t.Error("the restored backlog is in memory")
	}
	c.crash(0)
	s, err := restore.OpenRecovery(t.Context(), c.cfgs[0].DataDir, "test", discardLogger)
	if err != nil {
		t.Fatal(err)
	}
	if tasks, _, _ := s.Counts(); tasks != old.nodes[0].Status().Tasks || len(spools(temp)) == 0 {
		t.Errorf("the recovery has %d of %d tasks, in the files %v", tasks, old.nodes[0].Status().Tasks, spools(temp))
	}
	if err := errors.Join(s.Write(t.Context(), io.Discard), s.Close()); err != nil || len(spools(temp)) > 0 {
		t.Errorf("%v; left behind: %v", err, spools(temp))
	}
}

// An interrupted restore by an older version leaves an uncommitted snapshot far ahead of the log.
// That master must exit instead of taking part in the cluster, and the others raise an alarm.
func TestMasterAheadOfItsLeaderExits(t *testing.T) {
	c := newTestCluster(t, 3, nil)
	c.startAll()
	at := c.leader()
	term, members := c.nodes[at].Status().Term, c.nodes[at].raftNode.Load().raft.GetConfiguration().Configuration()
	path := c.nodes[at].dir.SnapshotPath()
	c.crash(at)
	writeEmptySnapshot(t, path, peers.LogEnd{Term: term, Index: 1 << 20}, members)
	c.submit("acknowledged by the other two")

	n, err := Start(t.Context(), c.cfgs[at])
	if err == nil {
		err = awaitFault(t, n, fault.Disk)
	}
	if !strings.Contains(err.Error(), "--rejoin") {
		t.Errorf("it exited with %v", err)
	}
	if _, statErr := os.Stat(path); statErr != nil {
		t.Errorf("its data is gone: %v", statErr)
	}
	eventually(t, "the others raise an alarm", func() bool { return slices.Contains(c.nodes[c.leader()].Status().Alarms, AlarmTasksAtRisk) })
}

func writeEmptySnapshot(t *testing.T, path string, at peers.LogEnd, members raft.Configuration) {
	t.Helper()
	store, err := snapshots.Open(path, func(uint64) error { return nil }, raftlogger.New(discardLogger))
	if err != nil {
		t.Fatal(err)
	}
	_, peers := raft.NewInmemTransport("")
	sink, err := store.Create(raft.SnapshotVersionMax, at.Index, at.Term, members, 1, peers)
	if err != nil {
		t.Fatal(err)
	}
	table := fsm.New()
	table.Rebase(fsm.RebasePoint{Index: at.Index, Term: at.Term})
	if err := (snapshots.StateWriter{Frozen: table.Snapshot()}).Persist(sink); err != nil {
		t.Fatal(err)
	}
}
