package cluster

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/taskraft/taskraft/cluster/datadir"
)

// TestSpillsOfOneNode: tables that follow one another leave no file behind for each.
func TestSpillsOfOneNode(t *testing.T) {
	dir, err := datadir.Open(t.TempDir(), datadir.Options{Create: true, Name: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	n := &Node{dir: dir, disk: new(diskWatch), log: slog.New(slog.DiscardHandler)}
	spills := n.newSpills()
	for range 3 {
		if spills().Keep([]byte("payloads")) == nil {
			t.Fatal("payloads were not kept")
		}
	}
	files, err := filepath.Glob(filepath.Join(dir.Path(), datadir.SpoolName+"*.tmp"))
	if err != nil || len(files) != 1 {
		t.Errorf("three tables have the files %v, %v, want one", files, err)
	}
}
