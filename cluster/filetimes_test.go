package cluster

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// A copy or a wrong clock can leave any modification times in a data directory.
func TestRestartIgnoresFileTimes(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	task := c.submit("before")
	c.stop(0)
	times := []time.Time{time.Now().AddDate(10, 0, 0), time.Unix(1, 0)}
	count := 0
	err := filepath.WalkDir(c.cfgs[0].DataDir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		count++
		modified := times[count%len(times)]
		return os.Chtimes(path, modified, modified)
	})
	if err != nil {
		t.Fatal(err)
	}
	c.startAll()
	c.submit("after")
	if !hasTask(c.nodes[0], task) {
		t.Error(invariant.Violation("S1", "an acknowledged task is lost"))
	}
}
