package cluster

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// cacheWarnings counts the log lines about an index cache.
type cacheWarnings struct{ atomic.Int32 }

func (w *cacheWarnings) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "index cache") {
		w.Add(1)
	}
	return len(line), nil
}

func TestRestartWithAndWithoutTheIndexCache(t *testing.T) {
	const tasks = backlogTasks / 10
	var warnings cacheWarnings
	c := newTestCluster(t, 1, func(i int, cfg *Config) {
		withLocalSnapshots(i, cfg)
		cfg.PayloadMemory /= 10
		cfg.Logger = slog.New(slog.NewTextHandler(&warnings, nil))
	})
	c.startAll()
	c.submitBacklogOfSize(tasks)
	path := filepath.Join(c.takeSnapshot(0), snapshots.IndexCacheName)
	cache, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(cache)
	flipped[len(flipped)/2] ^= 1
	for _, tt := range []struct {
		name     string
		change   func() error
		warnings int32
	}{
		{"intact", func() error { return nil }, 0},
		{"damaged", func() error { return os.WriteFile(path, flipped, 0o600) }, 1},
		{"empty", func() error { return os.Truncate(path, 0) }, 1},
		{"missing", func() error { return os.Remove(path) }, 0},
	} {
		c.submit("")
		index, want, err := c.nodes[0].StateHash(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		c.crash(0)
		if err := tt.change(); err != nil {
			t.Fatal(err)
		}
		c.startAll()
		if _, got, err := c.nodes[0].StateHash(t.Context(), index); err != nil || got != want {
			t.Errorf("%s: the hash is %x, %v, want %x", tt.name, got, err, want)
		}
		if got := warnings.Swap(0); got != tt.warnings {
			t.Errorf("%s: %d warnings, want %d", tt.name, got, tt.warnings)
		}
		checkTaskPayload(t, c.nodes[0], tasks)
	}
	c.nodes[0].PrepareStop()
	if caches, _ := filepath.Glob(filepath.Join(filepath.Dir(path), "..", "*", snapshots.IndexCacheName)); len(caches) != 1 {
		t.Errorf("after a graceful stop there are the caches %v, want a new one", caches)
	}
}

func TestStopTakesSnapshotOnlyIfLogIsLarge(t *testing.T) {
	c := newTestCluster(t, 1, withLocalSnapshots)
	c.startAll()
	for want, tasks := range []int{1, 200} {
		for range tasks {
			spec := &fsmpb.TaskSpec{Queue: "work", Payload: make([]byte, 50_000)}
			c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{spec}}}})
		}
		c.nodes[0].PrepareStop()
		if got := c.nodes[0].raftNode.Load().snapshots.Taken(); got != uint64(want) {
			t.Errorf("%d snapshots after %d tasks, want %d", got, tasks, want)
		}
	}
}
