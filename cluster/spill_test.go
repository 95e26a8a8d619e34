package cluster

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/upkeep/pressure"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// Successive state machines of a node do not each leave a spill file behind.
func TestStateMachinesShareOneSpillFile(t *testing.T) {
	dir, err := datadir.Open(t.TempDir(), datadir.Options{Create: true, Name: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	n := &Node{dir: dir, disk: &pressure.Disk{Measure: dir.Space}, log: slog.New(slog.DiscardHandler)}
	spills := n.newSpillFactory()
	for range 3 {
		if spills().Keep([]byte("payloads")) == nil {
			t.Fatal("payloads were not kept")
		}
	}
	files, err := filepath.Glob(filepath.Join(dir.Path(), datadir.SpoolPrefix+"*.tmp"))
	if err != nil || len(files) != 1 {
		t.Errorf("three tables have the files %v, %v, want one", files, err)
	}
}

// On a low disk, modified tasks are still spilled, and their payloads are not written again.
func TestChangesOnALowDisk(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, 1, withTasksOnDisk)
	c.startAll()
	c.submitSpilledTasks()
	c.takeSnapshot(0)
	c.crash(0)
	c.cfgs[0].hooks.space = func() (datadir.Space, error) { return datadir.Space{Free: 256 << 20}, nil }
	n := c.start(0)
	c.leader()
	eventually(t, "the disk is low", n.disk.Low)
	before := n.spills.Offered()
	var ids []uint64
	for id := range uint64(1500) {
		ids = append(ids, 1+id*7%1500)
	}
	c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: ids}}})
	c.takeSnapshot(0)
	if written, inMemory := n.spills.Offered()-before, n.localWriter.Store.Offered(); written == 0 || written+inMemory > 2<<20 {
		t.Errorf("%d bytes were spilled and %d stayed in memory, for changes of 6 MiB of tasks", written, inMemory)
	}
	c.crash(0)
	c.start(0)
	c.checkDigestsEqual()
}
