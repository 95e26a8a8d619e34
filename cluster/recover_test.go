package cluster

import (
	"bytes"
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
)

// Two of three masters are lost with their disks. The third master's state is recovered into a new
// cluster, and its data directory can no longer be used.
func TestRecovery(t *testing.T) {
	for name, change := range map[string]func(int, *Config){"log alone": nil, "snapshot and log": withFrequentSnapshots} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, 3, func(i int, cfg *Config) {
				withSteadyLeader(i, cfg)
				if change != nil {
					change(i, cfg)
				}
			})
			c.startAll()
			ids := []uint64{c.submit("a")}
			if change != nil {
				c.submitBulk(snapshots.MinTrailingEntries + 100)
				eventually(t, "a snapshot is there", func() bool {
					list, _ := filepath.Glob(filepath.Join(c.cfgs[0].DataDir, "snapshots", "*", "state.bin"))
					return len(list) > 0
				})
			}
			ids = append(ids, c.submit("b"))
			eventually(t, "the first master has it", func() bool { return hasTask(c.nodes[0], ids[1]) })
			dir := c.cfgs[0].DataDir
			if _, err := restore.OpenRecovery(t.Context(), dir, "test", discardLogger); !strings.Contains(err.Error(), "in use") {
				t.Errorf("recovered a running master: %v", err)
			}
			for i := range c.nodes {
				c.crash(i)
			}
			s, err := restore.OpenRecovery(t.Context(), dir, "test", discardLogger)
			if err != nil {
				t.Fatal(err)
			}
			var file bytes.Buffer
			if err := errors.Join(s.Write(t.Context(), &file), s.Retire("rest.backup"), s.Close()); err != nil {
				t.Fatal(err)
			}
			for range 2 {
				if _, err := Start(t.Context(), c.cfgs[0]); err == nil || !strings.Contains(err.Error(), "recovered into rest.backup") {
					t.Fatalf("a retired directory started: %v", err)
				}
			}

			next := newTestCluster(t, 3, nil)
			next.startAll()
			info, err := next.nodes[next.leader()].Restore(t.Context(), bytes.NewReader(file.Bytes()))
			if err != nil {
				t.Fatal(err)
			}
			if info.Index != s.Info.Index || info.Master != "n1" || info.Index == 0 {
				t.Errorf("the backup says %+v", info)
			}
			next.checkTasksReplicated(ids...)
			next.submit("goes on")
			next.checkDigestsEqual()
		})
	}
}
