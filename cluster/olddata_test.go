package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// A master restarts from an old copy of its data directory, and forms a quorum with a master that
// was behind. Both lack an acknowledged task. When the remaining master returns, it must preserve
// that task, however Raft would reconcile the logs. The other two masters keep running and raise an
// alarm.
func TestStaleDataDirectoryRaisesTasksAtRisk(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	for _, tt := range []struct {
		name   string
		adjust func(int, *Config)
		before func(c *testCluster)       // runs while the first and the second master are up
		after  func(c *testCluster)       // runs while the first master (from its old copy) and the third are up
		back   func(c *testCluster) error // restarts the second master, and returns its fatal error
	}{
		{
			name:  "its log is older",
			after: func(c *testCluster) { c.advanceTerm(5) },
		},
		{
			name:   "its log is of a later term",
			before: func(c *testCluster) { c.advanceTerm(5) },
			after:  func(*testCluster) {},
		},
		{
			name:   "its log is of a later term and the others come later",
			before: func(c *testCluster) { c.advanceTerm(5) },
			after:  func(*testCluster) {},
			back:   startSecondMasterFirst,
		},
		{
			name:   "the others have a snapshot in the place of their log",
			adjust: withFrequentSnapshots,
			after:  compactOthers,
		},
		{
			name:   "the others have a snapshot and come later",
			adjust: withFrequentSnapshots,
			after:  compactOthers,
			back:   startSecondMasterFirst,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := newTestCluster(t, 3, tt.adjust)
			c.startAll()
			c.submit("everywhere")
			for i := range c.nodes {
				c.stop(i)
			}
			old := copyDataDir(t, c.cfgs[0].DataDir)
			c.start(0)
			c.start(1)
			if tt.before != nil {
				tt.before(c)
			}
			lost := c.submit("on two masters")
			eventually(t, "both have it", func() bool { return hasTask(c.nodes[0], lost) && hasTask(c.nodes[1], lost) })
			c.stop(0)
			c.stop(1)
			replaceDataDir(t, old, c.cfgs[0].DataDir)
			c.start(0)
			c.start(2)
			for range 3 {
				c.submit("later")
			}
			tt.after(c)
			c.submit("in the end")

			if tt.back == nil {
				tt.back = func(c *testCluster) error { return startExpectingDiskFault(c, 1) }
			}
			if err := tt.back(c); !strings.Contains(err.Error(), "cluster recover") {
				t.Errorf("it ended with %v", err)
			}
			c.nodes[1] = nil
			for _, i := range []int{0, 2} {
				eventually(t, "the alarm is raised", func() bool { return slices.Contains(c.nodes[i].Status().Alarms, AlarmTasksAtRisk) })
			}
			c.submit("the others go on")
			s, err := restore.OpenRecovery(t.Context(), c.cfgs[1].DataDir, "test", discardLogger)
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if task, _ := s.Machine().Task(lost); task == nil || string(task.Payload) != "on two masters" {
				t.Error(invariant.Violation("S1", "the acknowledged task is not saved: %+v", task))
			}
		})
	}
}

// startSecondMasterFirst restarts the second master while the others are down, and then starts the
// others. It returns the second master's fatal error.
func startSecondMasterFirst(c *testCluster) error {
	c.stop(0)
	c.stop(2)
	c.start(1)
	var wg sync.WaitGroup // start both concurrently, because each Start waits for the other master's response
	for _, i := range []int{0, 2} {
		wg.Go(func() { c.start(i) })
	}
	wg.Wait()
	return awaitFault(c.t, c.nodes[1], fault.Disk)
}

// compactOthers makes the first and the third master delete the log entries that the second master
// would need.
func compactOthers(c *testCluster) {
	at := c.nodes[0].Status().Applied
	c.submitBulk(snapshots.MinTrailingEntries + 100)
	for _, i := range []int{0, 2} {
		awaitCompaction(c.t, c.nodes[i], at)
	}
}

// advanceTerm transfers leadership until the term has increased by at least by.
func (c *testCluster) advanceTerm(by uint64) {
	c.t.Helper()
	term := c.nodes[c.leader()].Status().Term
	eventually(c.t, "a later term", func() bool {
		lead := c.nodes[c.leader()]
		if lead.Status().Term >= term+by {
			return true
		}
		_ = lead.Transfer(c.t.Context(), "") // rejected while the other master is catching up
		return false
	})
	c.submit("in a later term")
}

// startExpectingDiskFault starts a master that must fail with a disk fault, during or after Start.
// It returns the error.
func startExpectingDiskFault(c *testCluster, i int) error {
	c.t.Helper()
	n, err := Start(c.t.Context(), c.cfgs[i])
	if err == nil {
		return awaitFault(c.t, n, fault.Disk)
	}
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Disk {
		c.t.Errorf("it ended with %v", err)
	}
	return err
}

// copyDataDir copies the data directory of a stopped master, and returns the path of the copy.
func copyDataDir(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "old")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// replaceDataDir replaces the data directory dir with the copy at from.
func replaceDataDir(t *testing.T, from, dir string) {
	t.Helper()
	if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, os.DirFS(from)), os.Chmod(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
}

// A master that restarts from an old copy of its data directory must not vote if another master
// knows that its log was longer.
func TestStaleDataDirectoryIsDetectedByPeer(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 3, nil)
	c.startAll()
	c.submit("everywhere")
	at := c.follower()
	c.stop(at)
	old := copyDataDir(t, c.cfgs[at].DataDir)
	c.start(at)
	c.submit("later")
	end := c.nodes[c.leader()].Status().Applied
	other := c.nodes[(at+1)%3]
	id := c.nodes[at].dir.Identity().ServerID()
	eventually(t, "another master has heard that it has all", func() bool { return other.peers.AppliedIndexes()[id] >= end })
	c.stop(at)
	replaceDataDir(t, old, c.cfgs[at].DataDir)
	for range 2 { // the rejection is permanent, regardless of which peers respond at the second start
		n, err := Start(t.Context(), c.cfgs[at])
		if err == nil {
			c.nodes[at] = n
			t.Fatal("it started")
		}
		if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Disk || !strings.Contains(err.Error(), "old copy") {
			t.Errorf("it ended with %v", err)
		}
	}
}
