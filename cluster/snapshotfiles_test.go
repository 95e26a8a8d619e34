package cluster

import (
	"math"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// listSpoolFiles returns the paths of the files to which a master has spilled tasks.
func listSpoolFiles(t *testing.T, cfg Config) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(cfg.DataDir, datadir.SpoolPrefix+"*.tmp"))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// Once the master writes full snapshots again, tasks in memory no longer keep spill files alive.
func TestFullSnapshotsFreeSpillFiles(t *testing.T) {
	c := newTestCluster(t, 1, func(_ int, cfg *Config) { cfg.hooks.minLocalBytes = 1 })
	n := c.start(0)
	c.submitBacklog()
	c.takeSnapshot(0)
	if len(listSpoolFiles(t, c.cfgs[0])) == 0 {
		t.Fatal("no block is on disk")
	}
	n.localWriter.MinBytes = math.MaxInt64
	c.submit("")
	c.takeSnapshot(0)
	eventually(t, "the file of the blocks goes", func() bool {
		runtime.GC()
		return len(listSpoolFiles(t, c.cfgs[0])) == 0
	})
}

// Snapshots stay local after the state's spill files have been unlinked. If there is no space to
// relocate their pieces, the next snapshot is a full one.
func TestSnapshotsAfterSpoolFilesAreUnlinked(t *testing.T) {
	c := newTestCluster(t, 1, withLocalSnapshots)
	n := c.start(0)
	c.submitBacklog()
	c.takeSnapshot(0)
	remove := func() {
		t.Helper()
		for _, file := range listSpoolFiles(t, c.cfgs[0]) {
			if err := os.Remove(file); err != nil && !os.IsNotExist(err) {
				t.Fatal(err)
			}
		}
	}
	wantLocal := func(want bool) {
		t.Helper()
		c.submit("")
		if got := len(listLinkedSegments(t, c.takeSnapshot(0))) > 0; got != want {
			t.Fatalf("the snapshot is local: %t, want %t", got, want)
		}
	}
	remove()
	wantLocal(true)
	remove()
	n.localWriter.Store.Space = func() datadir.Space { return datadir.Space{} }
	if err := n.raftNode.Load().snapshots.Take(t.Context()); err == nil {
		t.Fatal("a file without a name was linked")
	}
	wantLocal(false)
	n.localWriter.Store.Space = nil
	wantLocal(true)
	c.crash(0)
	c.startAll()
	c.leader()
	checkBacklogPayload(t, c.nodes[0])
}
