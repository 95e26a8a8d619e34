package clustersim

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/taskraft/taskraft/cluster"
	"github.com/taskraft/taskraft/cluster/leader"
	"github.com/taskraft/taskraft/cluster/store/backup"
	"github.com/taskraft/taskraft/fsm"
	"github.com/taskraft/taskraft/fsm/fsmpb"
)

// backupTasks is the number of tasks in the backup. They need three log entries.
const backupTasks = 10

// TestRestoreIsAtomic crashes masters at every step of a restore, where a step is any progress in
// storing or applying it. The restore must then take effect on all masters or on none, a retry must
// complete it, and later acknowledged tasks must survive the loss of any master (S1).
func TestRestoreIsAtomic(t *testing.T) {
	if testing.Short() {
		t.Skip("too slow for -short")
	}
	file := backupFile(t)
	for name, victims := range map[string][]int{"leader": {0}, "follower": {1}, "leader and follower": {0, 2}, "all": {0, 1, 2}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tookEffect := map[bool]int{}
			for step, more := 0, true; more && !t.Failed(); step++ {
				dir := inMemoryDir(t)
				runInBubble(t, func() {
					r := &restoreRun{t: t, simEnv: faultFreeEnv(dir), file: file, step: step}
					var restored bool
					restored, more = r.crashDuringRestore(victims)
					tookEffect[restored]++
				})
			}
			if tookEffect[true] == 0 || (tookEffect[false] == 0 && victims[0] == 0) {
				t.Errorf("restores by whether they took effect: %v; want crashes before and after the commit", tookEffect)
			}
		})
	}
}

// runInBubble runs do in a synctest bubble. Only the Raft library may leak goroutines.
func runInBubble(t *testing.T, do func()) {
	bubble := ""
	defer func() {
		if p := recover(); p != nil && leakedGoroutines(bubble) != "" {
			t.Errorf("%v (L5)\n%s", p, leakedGoroutines(bubble))
		}
	}()
	synctest.Test(t, func(*testing.T) {
		bubble = bubbleName(goroutineStacks(false)[0])
		do()
	})
}

func backupFile(t *testing.T) []byte {
	m, random := fsm.New(), rand.NewChaCha8([32]byte{})
	for i := range uint64(backupTasks) {
		payload := make([]byte, 60_000)
		_, _ = random.Read(payload)
		m.Apply(i+1, 1, &fsm.Entry{Level: 1, Term: 1, Now: 1, Commands: []*fsmpb.Command{submitCommand(payload)}})
	}
	var file bytes.Buffer
	if err := backup.Write(&file, backup.Info{}, m.Snapshot()); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

func submitCommand(payload []byte) *fsmpb.Command {
	return &fsmpb.Command{Kind: &fsmpb.Command_Submit{Submit: &fsmpb.Submit{Tasks: []*fsmpb.TaskSpec{{Payload: payload}}}}}
}

// restoreRun is one restore with one crash.
type restoreRun struct {
	*simEnv
	t    *testing.T
	file []byte
	step int
}

// crashDuringRestore kills the victims at r.step. They are numbered from the leader, which is 0. It
// reports whether the interrupted restore took effect, and whether there is a later step.
func (r *restoreRun) crashDuringRestore(victims []int) (restored, more bool) {
	// A master that is down misses a snapshot, and a snapshot is due in the middle of the restore.
	r.swarm.snapshotBytes, r.swarm.minTrailingEntries = 1<<16, 1
	for _, m := range r.masters {
		m.start(diskCopy{dir: m.dataDir()})
	}
	defer func() {
		r.stopMasters()
		for _, p := range r.problems {
			r.t.Errorf("crash at step %d: %s", r.step, p)
		}
	}()
	if !r.awaitConvergence() {
		return false, false
	}
	first := slices.IndexFunc(r.masters, (*master).isLeader)
	result, n := make(chan error, 1), r.leaderNode()
	go func() { result <- r.restore(n) }()
	more = r.awaitStep(result)
	for _, v := range victims {
		r.masters[(first+v)%3].kill(r.step%2 == 1, 3*time.Second)
	}
	err := <-result
	if !r.awaitConvergence() {
		return false, false
	}
	switch tasks := r.countTasks(); {
	case tasks == backupTasks:
		restored = true
	case tasks != 0 || err == nil:
		r.failf("the restore returned %v, and the cluster has %d of %d tasks", err, tasks, backupTasks)
	}
	if err := r.restore(r.leaderNode()); err != nil {
		r.failf("the retry failed: %v", err)
	}
	r.loseEachMaster()
	return restored, more
}

func (r *restoreRun) restore(n *cluster.Node) error {
	_, err := n.RestoreWith(context.Background(), bytes.NewReader(r.file), cluster.RestoreOptions{ID: cluster.RestoreID{1}})
	return err
}

// awaitStep lets the restore run up to r.step, and reports whether it got there before it returned.
func (r *restoreRun) awaitStep(result chan error) bool {
	var last []uint64
	for step := 0; ; time.Sleep(50 * time.Microsecond) {
		synctest.Wait()
		var now []uint64
		for _, m := range r.masters {
			n, _ := m.runningNode()
			s := n.Status()
			now = append(now, s.Last, s.Commit, s.Applied)
		}
		if !slices.Equal(now, last) {
			last, step = now, step+1
		}
		if len(result) > 0 || step > r.step {
			return len(result) == 0
		}
	}
}

// awaitConvergence waits until all masters are running and have the same state.
func (r *restoreRun) awaitConvergence() bool {
	if !r.waitUntil(catchUpTimeout, func() bool { return r.leaderNode() != nil && r.allCaughtUp() }) {
		r.failf("not all masters caught up within %v (L4)", catchUpTimeout)
		return false
	}
	synctest.Wait()
	r.compareStates()
	for _, m := range r.masters {
		if n, _ := m.runningNode(); len(n.Status().Alarms) > 0 {
			r.failf("%s raises %v", masterName(m.index), n.Status().Alarms)
		}
	}
	return true
}

func (r *restoreRun) countTasks() (n int) {
	if _, err := r.leaderNode().Read(context.Background(), leader.ReadOptions{Level: leader.Linearizable}, func(m *fsm.Machine) { n, _, _ = m.Counts() }); err != nil {
		r.failf("count the tasks: %v", err)
	}
	return n
}

// loseEachMaster makes every pair of masters acknowledge a task while the third is down.
func (r *restoreRun) loseEachMaster() {
	for _, m := range r.masters {
		synctest.Wait()
		disk, _ := m.terminate(true)
		if !r.waitUntil(catchUpTimeout, func() bool { return r.leaderNode() != nil }) {
			r.failf("no leader without %s", masterName(m.index))
			return
		}
		if _, _, err := r.leaderNode().Propose(context.Background(), submitCommand(nil)); err != nil {
			r.failf("submit without %s: %v", masterName(m.index), err)
		}
		m.start(disk)
		if !r.awaitConvergence() {
			return
		}
	}
	if got, want := r.countTasks(), backupTasks+len(r.masters); got != want {
		r.failf("%d tasks at the end, want %d (S1)", got, want)
	}
}
