package cluster

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
)

// Raft deletes the log after it has installed a snapshot. A master that then loses the snapshot has
// an empty or rolled back state, and must not vote.
func TestLostSnapshotWithEmptyLogPreventsStart(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, keep := range []int{0, 1} {
		t.Run(strconv.Itoa(keep)+" older left", func(t *testing.T) {
			c := newTestCluster(t, 1, withFrequentSnapshots)
			c.startAll()
			for taken := range uint64(keep + 1) {
				c.submitBulk(snapshots.MinTrailingEntries + 30)
				eventually(t, "a snapshot", func() bool { return c.nodes[0].Status().Counters["snapshots"] > taken })
			}
			c.stop(0)
			deleteAllEntries(t, c.cfgs[0])
			for i, s := range listSnapshotDirs(t, c.cfgs[0]) {
				if i >= keep {
					if err := os.RemoveAll(s); err != nil {
						t.Fatal(err)
					}
				}
			}
			n, err := Start(t.Context(), c.cfgs[0])
			if err == nil {
				n.shutdown(nil)
			}
			wantFault(t, err, fault.Disk)
		})
	}
}

// listSnapshotDirs returns the directories of a master's snapshots, oldest first.
func listSnapshotDirs(t *testing.T, cfg Config) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(cfg.DataDir, "snapshots", "*"))
	if err != nil {
		t.Fatal(err)
	}
	slices.SortFunc(list, func(a, b string) int { return cmp.Or(cmp.Compare(len(a), len(b)), cmp.Compare(a, b)) })
	return list
}

// deleteAllEntries deletes all log entries of a stopped master.
func deleteAllEntries(t *testing.T, cfg Config) {
	t.Helper()
	d, err := datadir.Open(cfg.DataDir, datadir.Options{Name: cfg.Name})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	s := openLog(t, d)
	defer s.Close()
	st := s.Stats()
	if err := s.DeleteRange(st.First, st.Last); err != nil {
		t.Fatal(err)
	}
}
