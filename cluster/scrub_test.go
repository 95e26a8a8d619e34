package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/upkeep/healing"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
	"github.com/taskraft/taskraft/internal/codec/blobref"
)

// withTasksOnDisk makes a master spill nearly all tasks, and scrub its files only on request.
func withTasksOnDisk(i int, cfg *Config) {
	withSteadyLeader(i, cfg)
	cfg.PayloadMemory = 0
	cfg.TailBytes = 0
	cfg.ScrubRate = 1 << 30
	cfg.ScrubInterval = time.Hour
	cfg.hooks.minLocalBytes = 1
	cfg.hooks.minTrailingEntries = 2
	cfg.hooks.segmentBytes = 1 << 20
}

func (c *testCluster) mustPropose(cmd *fsmpb.Command) {
	c.t.Helper()
	cmd.Principal = "client:test"
	if res, _, err := c.nodes[c.leader()].Propose(c.t.Context(), cmd); err != nil || res.Outcome != fsm.Accepted {
		c.t.Fatalf("%T: outcome %v, %v", cmd.Kind, res.Outcome, err)
	}
}

// submitSpilledTasks submits 8 MiB of tasks, whose payloads begin with payloadMarker, and waits
// until every master has them.
func (c *testCluster) submitSpilledTasks() {
	c.t.Helper()
	for entry := range 16 {
		s := &fsmpb.Submit{}
		for i := range 128 {
			s.Tasks = append(s.Tasks, &fsmpb.TaskSpec{Queue: "bulk", Kind: "test", Payload: append(payloadMarker(128*entry+i), make([]byte, 4<<10)...)})
		}
		c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: s}})
	}
	c.checkDigestsEqual()
}

// submitBlob submits a task whose payload is a blob, and waits until every master has it.
func (c *testCluster) submitBlob(data []byte) {
	c.t.Helper()
	ref := blobref.Of(data)
	c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: &fsmpb.OpenBlob{Size: uint32(len(data)), First: &fsmpb.WriteBlob{Data: data, Blob: ref}}}})
	c.mustPropose(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "bulk", PayloadBlob: ref}}}}})
	c.checkDigestsEqual()
}

func payloadMarker(i int) []byte { return fmt.Appendf(nil, "<task %d>", i) }

// flipBitAt finds the first file that matches pattern and contains marker, and flips a bit of the
// marker in place.
func flipBitAt(t *testing.T, pattern string, marker []byte) {
	t.Helper()
	files, _ := filepath.Glob(pattern)
	for _, path := range files {
		b, err := os.ReadFile(path)
		at := bytes.Index(b, marker)
		if err != nil || at < 0 {
			continue
		}
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteAt([]byte{b[at] ^ 4}, int64(at))
		}
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("none of %s contains %q", pattern, marker)
}

func (c *testCluster) dataPath(i int, path ...string) string {
	return filepath.Join(append([]string{c.cfgs[i].DataDir}, path...)...)
}

// scrubAndRepair makes a master scrub its files, and waits until all corruption is repaired. It
// returns the number of findings.
func scrubAndRepair(t *testing.T, n *Node) (found uint64) {
	t.Helper()
	passes, before := n.healer.Stats().Scrubs, n.healer.Stats().Found
	n.healer.ScrubDue().Notify()
	eventually(t, "the scrub is over and the damage repaired", func() bool { return n.healer.Stats().Scrubs > passes && !n.healer.Stats().Damaged })
	return n.healer.Stats().Found - before
}

// No master's files are entirely intact, but each task is intact on two masters.
func TestScrubRepairsEveryMasterFromTheOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, withTasksOnDisk)
	c.startAll()
	c.submitSpilledTasks()
	for i := range c.nodes {
		c.submitBlob(payloadMarker(-1 - i))
	}
	for i := range c.nodes {
		files := filepath.Join(c.takeSnapshot(i), "tasks-*")
		flipBitAt(t, files, payloadMarker(100+300*i))
		flipBitAt(t, files, payloadMarker(-1-i))
	}
	if _, err := c.nodes[c.leader()].Backup(t.Context(), 0, io.Discard); err == nil {
		t.Fatal("a backup of damaged tasks has succeeded")
	}
	eventually(t, "the failed backup has led to a repair", func() bool { return c.nodes[c.leader()].healer.Stats().Repaired > 0 })
	for _, n := range c.nodes {
		scrubAndRepair(t, n)
		if n.healer.Stats().Found == 0 || scrubAndRepair(t, n) > 0 {
			t.Errorf("%s has found damage %d times", n.cfg.Name, n.healer.Stats().Found)
		}
	}
	for i := range c.nodes {
		c.crash(i)
	}
	c.startAll()
	c.submit("after the restart")
	c.checkDigestsEqual()
}

// A single master repairs the files that it can rewrite from memory, and keeps the alarm raised for
// other corruption.
func TestScrubOfASingleMaster(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 1, withTasksOnDisk)
	c.startAll()
	c.submitSpilledTasks()
	for name, damage := range map[string]func(){
		"identity": func() { flipBitAt(t, c.dataPath(0, "identity.json"), []byte("incarnation")) },
		"state":    func() { flipBitAt(t, filepath.Join(c.takeSnapshot(0), "state.bin"), []byte("taskraft")) },
		"meta":     func() { flipBitAt(t, filepath.Join(c.takeSnapshot(0), "meta.json"), []byte("{")) },
		"log": func() {
			c.submit("in the last segment")
			c.mustPropose(submitCommand("last entry"))
			flipBitAt(t, c.dataPath(0, "wal", "*.wal"), []byte("last entry"))
		},
	} {
		damage()
		if found := scrubAndRepair(t, c.nodes[0]); found != 1 {
			t.Errorf("%s: damage is found %d times", name, found)
		}
		c.crash(0)
		c.start(0)
		c.leader()
		if scrubAndRepair(t, c.nodes[0]) > 0 || c.nodes[0].healer.Stats().Found > 0 {
			t.Errorf("%s: the damage has outlasted its repair", name)
		}
	}
	n := c.nodes[0]
	flipBitAt(t, filepath.Join(c.takeSnapshot(0), "tasks-*"), payloadMarker(100))
	n.healer.ScrubDue().Notify()
	eventually(t, "the alarm is raised", func() bool { return slices.Contains(n.Status().Alarms, AlarmDataDamaged) })
	c.submit("it keeps working")
}

// Two of three masters cannot rejoin, because there is no quorum without them. They keep their logs
// instead, and copy a snapshot from the third master.
func TestTwoMastersReplaceTheirSnapshots(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, withTasksOnDisk)
	c.startAll()
	c.submitSpilledTasks()
	a, b := (c.leader()+1)%3, (c.leader()+2)%3
	ids := []string{string(c.nodes[a].peers.Self), string(c.nodes[b].peers.Self)}
	flipBitAt(t, filepath.Join(c.takeSnapshot(a), "state.bin"), []byte("taskraft"))
	// startup reads no payloads, so it would not notice this corruption by itself
	flipBitAt(t, filepath.Join(c.takeSnapshot(b), "tasks-*"), payloadMarker(100))
	c.nodes[b].healer.NoteFault(&fault.Error{Kind: fault.Disk, Err: &fsm.SpillError{Err: io.ErrUnexpectedEOF}})
	c.crash(a)
	c.crash(b)
	for i, at := range []int{a, b} {
		if n := c.start(at); string(n.peers.Self) != ids[i] || n.healer.Stats().Repaired != 1 || n.dir.IsSuspect() {
			t.Errorf("%s is %s after %d repairs", ids[i], n.peers.Self, n.healer.Stats().Repaired)
		}
	}
	c.submit("afterwards")
	c.checkDigestsEqual()
}

func TestCorruptLogIsSetAsideOnlyIfOthersHaveQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, withTasksOnDisk)
	c.startAll()
	id := c.submit("acknowledged")
	c.submit("later")
	c.checkDigestsEqual()
	old := c.nodes[0].dir.Identity()
	c.stop(0)
	c.stop(1)
	flipBitAt(t, c.dataPath(0, "wal", "*.wal"), []byte("acknowledged"))
	c.cfgs[0].Admit = c.joinFunc()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	_, err := Start(ctx, c.cfgs[0])
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Disk || ctx.Err() == nil || strings.Contains(err.Error(), "--rejoin") {
		t.Fatalf("without a quorum: %v", err)
	}
	if aside, _ := filepath.Glob(c.dataPath(0, "damaged-*")); len(aside) > 0 {
		t.Fatalf("%v was set aside without a quorum", aside)
	}

	c.start(1)
	c.leader()
	c.cfgs[0].Admit, c.cfgs[0].AutoRejoin = c.joinFunc(), false
	if _, err := Start(t.Context(), c.cfgs[0]); !errors.Is(err, datadir.ErrDamaged) || !strings.Contains(err.Error(), "--rejoin") {
		t.Fatalf("without AutoRejoin: %v", err)
	}
	c.cfgs[0].AutoRejoin = true
	n := c.start(0)
	eventually(t, "it has the task again", func() bool { return hasTask(n, id) })
	c.awaitVoters("n1", "n2", "n3")
	if now := n.dir.Identity(); now.Incarnation == old.Incarnation || now.ClusterID != old.ClusterID {
		t.Errorf("%+v has rejoined as %+v", old, now)
	}
	n.healer.RemoveAsides()
	aside := n.dir.ListSetAside()
	if len(aside) != 1 || !strings.HasSuffix(aside[0].Path, old.Incarnation) {
		t.Fatalf("kept aside: %v", aside)
	}
	if err := os.Chtimes(aside[0].Path, time.Time{}, time.Now().Add(-healing.AsideRetention)); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the old data is deleted", func() bool { n.healer.RemoveAsides(); return len(n.dir.ListSetAside()) == 0 })
}
