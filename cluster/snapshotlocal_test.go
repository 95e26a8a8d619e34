package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/cluster/consensus/snapshots"
	"github.com/taskraft/taskraft/cluster/fault"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/datadir"
	"github.com/taskraft/taskraft/cluster/store/spill"
	"github.com/taskraft/taskraft/cluster/upkeep/restore"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

const (
	// backlogTasks is large enough for most of the tasks to be spilled.
	backlogTasks     = 70_000
	backlogBatchSize = 500 // tasks per submit
)

// withLocalSnapshots makes a master spill waiting tasks, and write local snapshots.
func withLocalSnapshots(i int, cfg *Config) {
	withSteadyLeader(i, cfg)
	cfg.PayloadMemory, cfg.TailBytes = 1<<20, 0
	cfg.hooks.minLocalBytes = 1
}

// submitBacklog completes one batch of tasks, and then submits backlogTasks waiting tasks with
// distinct payloads.
func (c *testCluster) submitBacklog() {
	c.t.Helper()
	c.submitBacklogOfSize(backlogTasks)
}

func (c *testCluster) submitBacklogOfSize(tasks int) {
	c.t.Helper()
	do := func(cmd *fsmpb.Command) fsm.Result {
		c.t.Helper()
		cmd.Principal = "client:test"
		res, _, err := c.nodes[c.leader()].Propose(c.t.Context(), cmd)
		if err != nil || res.Outcome != fsm.Accepted {
			c.t.Fatalf("%T: outcome %v, %v", cmd.Kind, res.Outcome, err)
		}
		return res
	}
	submit := func(queue string, from, n int) {
		s := &fsmpb.Submit{}
		for i := range n {
			s.Tasks = append(s.Tasks, &fsmpb.TaskSpec{Queue: queue, Kind: "test", Payload: fmt.Appendf(nil, "payload %d", from+i)})
		}
		do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: s}})
	}
	submit("ended", 0, backlogBatchSize)
	session := do(&fsmpb.Command{Kind: &fsmpb.Command_OpenSession{OpenSession: &fsmpb.OpenSession{
		Worker: "w", Boot: "b", Slots: backlogBatchSize, Queues: []*fsmpb.QueueWeight{{Queue: "ended"}},
	}}}).Session.ID
	done := &fsmpb.Complete{Worker: "w", Boot: "b"}
	for _, t := range do(&fsmpb.Command{Kind: &fsmpb.Command_Assign{Assign: &fsmpb.Assign{Session: session, N: backlogBatchSize}}}).Tasks {
		done.Items = append(done.Items, &fsmpb.Completion{Task: t.ID, Fence: t.Fence, Digest: 1})
	}
	do(&fsmpb.Command{Kind: &fsmpb.Command_Complete{Complete: done}})
	for n := 0; n < tasks; n += backlogBatchSize {
		submit("work", n, backlogBatchSize)
	}
}

// takeSnapshot makes node i take a snapshot, and returns the snapshot's directory.
func (c *testCluster) takeSnapshot(i int) string {
	c.t.Helper()
	if err := c.nodes[i].raftNode.Load().snapshots.Take(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	list := listSnapshotDirs(c.t, c.cfgs[i])
	return list[len(list)-1]
}

// listLinkedSegments returns the spill files that are hard-linked into a snapshot's directory.
func listLinkedSegments(t *testing.T, snapshot string) []string {
	t.Helper()
	list, err := filepath.Glob(filepath.Join(snapshot, "tasks-*"))
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// checkSnapshotSize checks that the size that a node reports for its newest snapshot includes the
// linked spill files.
func checkSnapshotSize(t *testing.T, n *Node, snapshot string) {
	t.Helper()
	want := int64(0)
	for _, file := range append(listLinkedSegments(t, snapshot), filepath.Join(snapshot, "state.bin")) {
		info, err := os.Stat(file)
		if err != nil {
			t.Fatal(err)
		}
		want += info.Size()
	}
	if got := n.raftNode.Load().snapshots.Snapshots.NewestBytes(); got != want {
		t.Errorf("the newest snapshot counts as %d bytes, want %d", got, want)
	}
}

// checkBacklogPayload checks that a task near the end of the backlog has its original payload.
func checkBacklogPayload(t *testing.T, n *Node) {
	t.Helper()
	checkTaskPayload(t, n, backlogTasks)
}

func checkTaskPayload(t *testing.T, n *Node, id uint64) {
	t.Helper()
	var got *fsm.Task
	if _, err := n.Read(t.Context(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { got, _ = m.Task(id) }); err != nil {
		t.Fatal(err)
	}
	if got == nil || string(got.Payload) != fmt.Sprintf("payload %d", id-backlogBatchSize-1) {
		t.Errorf("task %d is %+v", id, got)
	}
}

// A master restarts from a snapshot that links spill files, and its next snapshot links the same
// files. A copy of the data directory without hard links works too.
func TestLocalSnapshots(t *testing.T) {
	c := newTestCluster(t, 1, withLocalSnapshots)
	c.startAll()
	c.submitBacklog()
	snapshot := c.takeSnapshot(0)
	checkSnapshotSize(t, c.nodes[0], snapshot)
	first := listLinkedSegments(t, snapshot)
	if len(first) < 2 {
		t.Fatalf("the snapshot has the files %v, want those of waiting and of ended tasks", first)
	}
	restart := func() {
		t.Helper()
		c.submit("")
		index, want, err := c.nodes[0].StateHash(t.Context(), 0)
		if err != nil {
			t.Fatal(err)
		}
		c.crash(0)
		c.startAll()
		if at, got, err := c.nodes[0].StateHash(t.Context(), index); err != nil || at != index || got != want {
			t.Errorf("after the restart the hash of entry %d is %x, %v, want %x of %d", at, got, err, want, index)
		}
		checkBacklogPayload(t, c.nodes[0])
	}
	restart()
	checkSnapshotSize(t, c.nodes[0], snapshot)
	snapshot = c.takeSnapshot(0)
	checkSnapshotSize(t, c.nodes[0], snapshot)
	next := listLinkedSegments(t, snapshot)
	for _, file := range first {
		if !isHardLinkToAny(t, file, next) {
			t.Errorf("%s was written anew", file)
		}
	}
	c.stop(0)
	dir := filepath.Join(t.TempDir(), "n1")
	if err := os.CopyFS(dir, os.DirFS(c.cfgs[0].DataDir)); err != nil {
		t.Fatal(err)
	}
	c.cfgs[0].DataDir = dir
	c.startAll()
	checkBacklogPayload(t, c.nodes[0])
	restart()
}

// isHardLinkToAny reports whether path is the same file as one of others.
func isHardLinkToAny(t *testing.T, path string, others []string) bool {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, other := range others {
		if o, err := os.Stat(other); err == nil && os.SameFile(info, o) {
			return true
		}
	}
	return false
}

// A master without data, a recovery and a backup all receive the complete state from a local
// snapshot.
func TestLocalSnapshotIsExportedInFull(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	// With the race detector, installing the usual backlog takes seconds of CPU, which a busy machine may not
	// provide in time. A tenth of the tasks spill as well if they get a tenth of the memory.
	const tasks = backlogTasks / 10
	c := newTestCluster(t, 3, func(i int, cfg *Config) {
		withLocalSnapshots(i, cfg)
		cfg.PayloadMemory /= 10
	})
	c.startAll()
	c.submitBacklogOfSize(tasks)
	away := c.follower()
	c.crash(away)
	for range snapshots.MinTrailingEntries + 1 {
		c.submit("")
	}
	at := c.leader()
	if len(listSpoolFiles(t, c.cfgs[at])) == 0 {
		t.Fatal("the leader has spilled no task")
	}
	if len(listLinkedSegments(t, c.takeSnapshot(at))) == 0 {
		t.Fatal("the leader's snapshot is whole")
	}
	if err := os.RemoveAll(c.cfgs[away].DataDir); err != nil {
		t.Fatal(err)
	}
	c.cfgs[away].Join, c.cfgs[away].Rejoin = c.joinFunc(), true
	c.start(away)
	eventually(t, "the master without data gets a snapshot", func() bool {
		return c.nodes[away].Status().Counters["snapshots_installed"] > 0
	})
	c.checkDigestsEqual()
	checkTaskPayload(t, c.nodes[away], tasks)

	ended := c.nodes[at]
	c.crash(at) // crash the leader first, so that it applies no further entries
	for i := range c.nodes {
		if i != at {
			c.crash(i)
		}
	}
	index, _, _ := ended.state.Unguarded().Position()
	want := ended.state.Unguarded().Hash()
	s, err := restore.OpenRecovery(t.Context(), c.cfgs[at].DataDir, "test", discardLogger)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if got := s.Machine().Hash(); s.Info.Index != index || got != want {
		t.Errorf("the recovered table has hash %x at entry %d, want %x at %d", got, s.Info.Index, want, index)
	}
	var file bytes.Buffer
	if err := s.Write(t.Context(), &file); err != nil || file.Len() < tasks/4 {
		t.Errorf("the backup has %d bytes, %v", file.Len(), err)
	}
}

// Local snapshots require feature level 2. Below that level, an older version must be able to start
// from the directory.
func TestLocalSnapshotsNeedLevel2(t *testing.T) {
	c := newTestCluster(t, 1, nil)
	c.startAll()
	c.leader()
	l := &snapshots.LocalWriter{}
	newest, err := c.nodes[0].applier.Snapshot()
	if err != nil || !l.ShouldWriteLocal(newest.(snapshots.StateWriter).Frozen) {
		t.Errorf("at the newest level snapshots are whole, %v", err)
	}
	if l.ShouldWriteLocal(fsm.New().Snapshot()) {
		t.Error("at level 1 snapshots are local")
	}
}

// The spill files that a snapshot links can be corrupt, like the snapshot itself. A corrupt payload
// is detected only when it is read.
func TestCorruptPiecesOfLocalSnapshot(t *testing.T) {
	c := newTestCluster(t, 1, withLocalSnapshots)
	c.startAll()
	c.submitBacklog()
	snapshot := c.takeSnapshot(0)
	c.stop(0)
	corruptPayload(t, snapshot)
	c.startAll()
	c.leader()
	a := c.nodes[0].applier
	s, err := a.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	if err := s.(snapshots.StateWriter).WriteFull(new(bytes.Buffer)); err == nil {
		t.Error("a damaged payload was written")
	} else if _, ok := errors.AsType[*fsm.SpillError](err); !ok {
		t.Errorf("a damaged payload: %v", err)
	}
	c.stop(0)
	for _, file := range listLinkedSegments(t, snapshot) {
		if err := os.Truncate(file, 1000); err != nil {
			t.Fatal(err)
		}
	}
	_, err = Start(t.Context(), c.cfgs[0])
	wantFault(t, err, fault.Disk)
}

// After an fsync of a spill file has failed, no later snapshot could link the data in that file, so
// the master stops. The next process recovers all tasks.
func TestFailedSpillSyncStopsMaster(t *testing.T) {
	c := newTestCluster(t, 1, withLocalSnapshots)
	n := c.start(0)
	c.submitBacklog()
	n.localWriter.Store.Spool = func() (*datadir.Spool, error) {
		f, err := n.dir.Spool()
		if err != nil {
			return nil, err
		}
		defer f.File.Close()
		null, err := syscall.Open(os.DevNull, syscall.O_RDWR, 0) // accepts all writes, but cannot be synced
		return &datadir.Spool{File: os.NewFile(uintptr(null), f.Name())}, err
	}
	if err := n.raftNode.Load().snapshots.Take(t.Context()); err == nil {
		t.Fatal("a snapshot was taken")
	}
	if err := awaitFault(t, n, fault.Disk); !errors.Is(err, spill.ErrLost) {
		t.Errorf("the master ended with %v", err)
	}
	c.start(0)
	c.leader()
	checkBacklogPayload(t, c.nodes[0])
	c.takeSnapshot(0)
}

// corruptPayload flips a bit of a payload near the end of the backlog, in the spill files that a
// snapshot links.
func corruptPayload(t *testing.T, snapshot string) {
	t.Helper()
	done := false
	for _, file := range listLinkedSegments(t, snapshot) {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		at := bytes.LastIndex(b, fmt.Appendf(nil, "payload %d", backlogTasks-10_000))
		if at < 0 {
			continue
		}
		b[at] ^= 1
		if err := os.WriteFile(file, b, 0o600); err != nil {
			t.Fatal(err)
		}
		done = true
	}
	if !done {
		t.Fatal("no file has the payload")
	}
}

// corruptTaskID is the task whose payload corruptPayload changes.
const corruptTaskID = backlogTasks - 10_000 + backlogBatchSize + 1

// If a read or a log entry needs a task that cannot be read back, the master exits with a disk
// fault.
func TestUnreadableTaskCrashesMaster(t *testing.T) {
	crashed := make(chan *fault.Error)
	c := newTestCluster(t, 1, func(i int, cfg *Config) {
		withLocalSnapshots(i, cfg)
		cfg.Crash = func(f *fault.Error) {
			crashed <- f
			runtime.Goexit() // stands in for the exit of the process
		}
	})
	n := c.start(0)
	c.submitBacklog()
	snapshot := c.takeSnapshot(0)
	corruptPayload(t, snapshot)
	watched := make(chan error, 1)
	go func() {
		w, err := n.WatchTasks(t.Context())
		if err == nil {
			defer w.Close()
			err = w.Add(t.Context(), []uint64{corruptTaskID})
		}
		watched <- err
	}()
	select {
	case err := <-watched:
		if err != nil {
			t.Fatal(err)
		}
	case f := <-crashed:
		t.Errorf("who only watches a task needs it: %v", f)
	}
	cancel := &fsmpb.Command{Principal: "client:test", Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{corruptTaskID}}}}
	for what, need := range map[string]func(){
		"reads": func() {
			_, _ = n.Read(t.Context(), leader.ReadOptions{Level: leader.Stale}, func(m *fsm.Machine) { m.Task(corruptTaskID) })
		},
		"applies": func() {
			n.state.Update(func(m *fsm.Machine) {
				index, term, now := m.Position()
				m.Apply(index+1, term, &fsm.Entry{Level: fsm.Level, Term: term, Now: now, Commands: []*fsmpb.Command{cancel}})
			})
		},
	} {
		go need()
		select {
		case f := <-crashed:
			wantFault(t, f, fault.Disk)
			if !strings.Contains(f.Error(), "--rejoin") {
				t.Errorf("who %s: the operator is told %v", what, f)
			}
		case <-time.After(testTimeout):
			t.Fatalf("who %s a damaged task goes on", what)
		}
	}
}

// A recovery fails if the log needs a spilled task that cannot be read.
func TestRecoveryFailsOnUnreadableTask(t *testing.T) {
	c := newTestCluster(t, 1, withLocalSnapshots)
	c.startAll()
	c.submitBacklog()
	snapshot := c.takeSnapshot(0)
	if _, _, err := c.nodes[0].Propose(t.Context(), &fsmpb.Command{
		Principal: "client:test", Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: []uint64{corruptTaskID}}},
	}); err != nil {
		t.Fatal(err)
	}
	c.crash(0)
	corruptPayload(t, snapshot)
	s, err := restore.OpenRecovery(t.Context(), c.cfgs[0].DataDir, "test", discardLogger)
	if err == nil {
		s.Close()
	}
	wantFault(t, err, fault.Disk)
}

// A few small tasks must not keep a spill file alive after the large tasks around them are deleted.
// That also holds if the state is so small that the master writes full snapshots.
func TestFewSurvivingTasksDoNotPinSpillFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	c := newTestCluster(t, 1, func(_ int, cfg *Config) { cfg.PayloadMemory = 0 })
	n := c.start(0)
	c.leader()
	do := func(cmd *fsmpb.Command) fsm.Result {
		t.Helper()
		cmd.Principal = "client:test"
		res, _, err := n.Propose(t.Context(), cmd)
		if err != nil || res.Outcome != fsm.Accepted {
			t.Fatalf("%T: outcome %v, %v", cmd.Kind, res.Outcome, err)
		}
		return res
	}
	var large []uint64
	for range 70 { // enough for more than one spill file
		specs := []*fsmpb.TaskSpec{{Queue: "reminders", Payload: []byte("stays")}, {Queue: "jobs", Payload: make([]byte, fsm.MaxPayload)}}
		large = append(large, do(&fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: specs}}}).IDs[1])
	}
	do(&fsmpb.Command{Kind: &fsmpb.Command_SetQueue{SetQueue: &fsmpb.SetQueue{Queue: "jobs", Settings: &fsmpb.QueueSettings{RetainCount: new(uint64(0))}}}})
	do(&fsmpb.Command{Kind: &fsmpb.Command_Cancel{Cancel: &fsmpb.Cancel{Tasks: large}}})
	eventually(t, "the full file is gone", func() bool {
		c.submit("")
		runtime.GC()
		c.takeSnapshot(0)
		files, _ := filepath.Glob(filepath.Join(c.cfgs[0].DataDir, "spool-[0-9]*"))
		size := int64(0)
		for _, file := range files {
			if info, err := os.Stat(file); err == nil {
				size += info.Size()
			}
		}
		return len(files) > 0 && size < 32<<20
	})
}
