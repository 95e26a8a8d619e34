package cluster

import (
	"path/filepath"
	"runtime"
	"testing"

	"github.com/taskraft/taskraft/cluster/datadir"
)

// spoolsOf returns the files in which a master has tasks.
func spoolsOf(t *testing.T, cfg Config) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(cfg.DataDir, datadir.SpoolName+"*"))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// TestWholeSnapshotsFreeFiles: succeeded tasks keep no file once snapshots are whole again.
func TestWholeSnapshotsFreeFiles(t *testing.T) {
	c := newTestCluster(t, 1, func(_ int, cfg *Config) { cfg.hooks.localTasks = 1 })
	n := c.start(0)
	c.backlog()
	c.snapshot(0)
	if len(spoolsOf(t, c.cfgs[0])) == 0 {
		t.Fatal("no group is on disk")
	}
	n.applier.local.least = backlogTasks
	c.submit("")
	c.snapshot(0)
	eventually(t, "the file of the groups goes", func() bool {
		runtime.GC()
		return len(spoolsOf(t, c.cfgs[0])) == 0
	})
}
