package cluster

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// filesContaining returns the names of the files under dir that contain text.
func filesContaining(dir string, text []byte) (names []string) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, _ error) error {
		if b, _ := os.ReadFile(filepath.Join(dir, name)); bytes.Contains(b, text) {
			names = append(names, name)
		}
		return nil
	})
	return names
}

// After a compaction, a deleted task remains only in the log. After a round of erasure it is in no
// file, even if the master has restarted. A file in which holes cannot be punched is rewritten.
func TestDeletedTasksAreErased(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 1, withTasksOnDisk)
	c.startAll()
	c.submitSpilledTasks()
	large := []byte("<a large value>")
	c.submitBlob(large)
	c.takeSnapshot(0)
	remove := func(id uint64) (mark []byte) {
		c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{id}}}})
		c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Delete{Delete: &fsmpb.Delete{Tasks: []uint64{id, id}, Archived: true}}})
		return payloadMarker(int(id) - 1)
	}
	dir, first := c.cfgs[0].DataDir, remove(700)
	if _, _, err := c.nodes[0].Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "only the log has the task", func() bool {
		return !slices.ContainsFunc(filesContaining(dir, first), func(name string) bool {
			return !strings.HasPrefix(name, "wal/") && !strings.HasPrefix(name, "spool-log-")
		})
	})

	marks, copies := [][]byte{first, remove(900), remove(2048)}, t.TempDir()
	remove(2049)
	marks = append(marks, large)
	for _, path := range listLinkedSegments(t, c.takeSnapshot(0)) {
		if err := os.Link(path, filepath.Join(copies, filepath.Base(path))); err != nil {
			t.Fatal(err)
		}
	}
	c.crash(0)
	n := c.start(0)
	c.submit("")
	e, err := n.compactor.BeginErasure(t.Context())
	if e == nil || err != nil {
		t.Fatalf("no round begins: %v", err)
	}
	if err := n.compactor.FinishErasure(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	for _, mark := range marks {
		eventually(t, "no file has "+string(mark), func() bool { return filesContaining(dir, mark) == nil })
	}
	if filesContaining(copies, marks[1]) == nil {
		t.Error("a hard-linked copy was changed")
	}
	c.crash(0)
	n = c.start(0)
	c.submit("")
	c.checkDigestsEqual() // computing the digest reads every payload
	if e, err := n.compactor.BeginErasure(t.Context()); e != nil || err != nil {
		t.Errorf("another round begins: %v", err)
	}
}
