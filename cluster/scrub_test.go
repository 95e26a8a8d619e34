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

// onDisk has a master keep nearly all tasks in files, which it scrubs only when it is asked to.
func onDisk(i int, cfg *Config) {
	steadyLeader(i, cfg)
	cfg.PayloadMemory, cfg.TailBytes, cfg.ScrubRate, cfg.ScrubInterval = 0, 0, 1<<30, time.Hour
	cfg.hooks.localBytes, cfg.hooks.trailing, cfg.hooks.segmentBytes = 1, 2, 1<<20
}

func (c *testCluster) accepted(cmd *fsmpb.Command) {
	c.t.Helper()
	cmd.Principal = "client:test"
	if res, _, err := c.nodes[c.leader()].Propose(c.t.Context(), cmd); err != nil || res.Outcome != fsm.Accepted {
		c.t.Fatalf("%T: outcome %v, %v", cmd.Kind, res.Outcome, err)
	}
}

// spilled submits 8 MiB of tasks, whose payloads begin with spilledMark, and waits until every master has them.
func (c *testCluster) spilled() {
	c.t.Helper()
	for entry := range 16 {
		s := &fsmpb.Submit{}
		for i := range 128 {
			s.Tasks = append(s.Tasks, &fsmpb.TaskSpec{Queue: "bulk", Kind: "test", Payload: append(spilledMark(128*entry+i), make([]byte, 4<<10)...)})
		}
		c.accepted(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: s}})
	}
	c.sameDigest()
}

// submitBlob submits a task whose payload is a blob, and waits until every master has it.
func (c *testCluster) submitBlob(data []byte) {
	c.t.Helper()
	ref := blobref.Of(data)
	c.accepted(&fsmpb.Command{Kind: &fsmpb.Command_OpenBlob{OpenBlob: &fsmpb.OpenBlob{Size: uint32(len(data)), First: &fsmpb.WriteBlob{Data: data, Blob: ref}}}})
	c.accepted(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Queue: "bulk", PayloadBlob: ref}}}}})
	c.sameDigest()
}

func spilledMark(i int) []byte { return fmt.Appendf(nil, "<task %d>", i) }

// flipAt flips a bit in the first file that fits a pattern and contains some bytes, in place.
func flipAt(t *testing.T, pattern string, near []byte) {
	t.Helper()
	files, _ := filepath.Glob(pattern)
	for _, path := range files {
		b, err := os.ReadFile(path)
		at := bytes.Index(b, near)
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
	t.Fatalf("none of %s contains %q", pattern, near)
}

func (c *testCluster) file(i int, path ...string) string {
	return filepath.Join(append([]string{c.cfgs[i].DataDir}, path...)...)
}

// scrubbed has a master scrub its files, and waits until it has repaired all that it has found.
func scrubbed(t *testing.T, n *Node) (found uint64) {
	t.Helper()
	passes, before := n.healer.Stats().Scrubs, n.healer.Stats().Found
	n.healer.ScrubDue().Notify()
	eventually(t, "the scrub is over and the damage repaired", func() bool { return n.healer.Stats().Scrubs > passes && !n.healer.Stats().Damaged })
	return n.healer.Stats().Found - before
}

// No master has an intact copy of everything, but each task has two.
func TestScrubRepairsEveryMasterFromTheOthers(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, onDisk)
	c.startAll()
	c.spilled()
	for i := range c.nodes {
		c.submitBlob(spilledMark(-1 - i))
	}
	for i := range c.nodes {
		files := filepath.Join(c.snapshot(i), "tasks-*")
		flipAt(t, files, spilledMark(100+300*i))
		flipAt(t, files, spilledMark(-1-i))
	}
	if _, err := c.nodes[c.leader()].Backup(t.Context(), 0, io.Discard); err == nil {
		t.Fatal("a backup of damaged tasks has succeeded")
	}
	eventually(t, "the failed backup has led to a repair", func() bool { return c.nodes[c.leader()].healer.Stats().Repaired > 0 })
	for _, n := range c.nodes {
		if scrubbed(t, n); n.healer.Stats().Found == 0 || scrubbed(t, n) > 0 {
			t.Errorf("%s has found damage %d times", n.cfg.Name, n.healer.Stats().Found)
		}
	}
	for i := range c.nodes {
		c.crash(i)
	}
	c.startAll()
	c.submit("after the restart")
	c.sameDigest()
}

// A single master repairs what its memory has, and keeps the alarm up for the rest.
func TestScrubOfASingleMaster(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 1, onDisk)
	c.startAll()
	c.spilled()
	for name, damage := range map[string]func(){
		"identity": func() { flipAt(t, c.file(0, "identity.json"), []byte("incarnation")) },
		"state":    func() { flipAt(t, filepath.Join(c.snapshot(0), "state.bin"), []byte("taskraft")) },
		"meta":     func() { flipAt(t, filepath.Join(c.snapshot(0), "meta.json"), []byte("{")) },
		"log": func() {
			c.submit("in the last segment")
			c.accepted(oneTask("last entry"))
			flipAt(t, c.file(0, "wal", "*.wal"), []byte("last entry"))
		},
	} {
		damage()
		if found := scrubbed(t, c.nodes[0]); found != 1 {
			t.Errorf("%s: damage is found %d times", name, found)
		}
		c.crash(0)
		c.start(0)
		if c.leader(); scrubbed(t, c.nodes[0]) > 0 || c.nodes[0].healer.Stats().Found > 0 {
			t.Errorf("%s: the damage has outlasted its repair", name)
		}
	}
	n := c.nodes[0]
	flipAt(t, filepath.Join(c.snapshot(0), "tasks-*"), spilledMark(100))
	n.healer.ScrubDue().Notify()
	eventually(t, "the alarm is raised", func() bool { return slices.Contains(n.Status().Alarms, AlarmDataDamaged) })
	c.submit("it keeps working")
}

// Two of three cannot rejoin, because there is no quorum without them. They keep their logs and copy the table.
func TestTwoMastersReplaceTheirSnapshots(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, onDisk)
	c.startAll()
	c.spilled()
	a, b := (c.leader()+1)%3, (c.leader()+2)%3
	ids := []string{string(c.nodes[a].peers.Self), string(c.nodes[b].peers.Self)}
	flipAt(t, filepath.Join(c.snapshot(a), "state.bin"), []byte("taskraft"))
	flipAt(t, filepath.Join(c.snapshot(b), "tasks-*"), spilledMark(100)) // a start reads no payloads
	c.nodes[b].healer.NoteFault(&fault.Error{Kind: fault.Disk, Err: &fsm.SpillError{Err: io.ErrUnexpectedEOF}})
	c.crash(a)
	c.crash(b)
	for i, at := range []int{a, b} {
		if n := c.start(at); string(n.peers.Self) != ids[i] || n.healer.Stats().Repaired != 1 || n.dir.IsSuspect() {
			t.Errorf("%s is %s after %d repairs", ids[i], n.peers.Self, n.healer.Stats().Repaired)
		}
	}
	c.submit("afterwards")
	c.sameDigest()
}

func TestDamagedLogIsSetAsideOnlyBesideAQuorum(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	t.Parallel()
	c := newTestCluster(t, 3, onDisk)
	c.startAll()
	id := c.submit("acknowledged")
	c.submit("later")
	c.sameDigest()
	old := c.nodes[0].dir.Identity()
	c.stop(0)
	c.stop(1)
	flipAt(t, c.file(0, "wal", "*.wal"), []byte("acknowledged"))
	c.cfgs[0].Admit = c.knock()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	_, err := Start(ctx, c.cfgs[0])
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Disk || ctx.Err() == nil || strings.Contains(err.Error(), "--rejoin") {
		t.Fatalf("without a quorum: %v", err)
	}
	if aside, _ := filepath.Glob(c.file(0, "damaged-*")); len(aside) > 0 {
		t.Fatalf("%v was set aside without a quorum", aside)
	}

	c.start(1)
	c.leader()
	c.cfgs[0].Admit, c.cfgs[0].AutoRejoin = c.knock(), false
	if _, err := Start(t.Context(), c.cfgs[0]); !errors.Is(err, datadir.ErrDamaged) || !strings.Contains(err.Error(), "--rejoin") {
		t.Fatalf("without AutoRejoin: %v", err)
	}
	c.cfgs[0].AutoRejoin = true
	n := c.start(0)
	eventually(t, "it has the task again", func() bool { return has(n, id) })
	c.voters("n1", "n2", "n3")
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
