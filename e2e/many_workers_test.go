package e2e

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestHundredWorkers starts a hundred worker processes under load. Twenty of them are killed and
// twenty are stopped with SIGTERM, whatever they are doing at the time. Every task must be
// completed exactly once, with the correct result.
func TestHundredWorkers(t *testing.T) {
	c := newCluster(t, "--session-ttl", "3s")
	l := startLoad(t, c.Addrs(), "crowd", 10*time.Millisecond)
	killed := make(map[string]bool)
	var leaving []*localcluster.Worker
	for i := range 100 {
		w := startWorker(t, c, fmt.Sprintf("w%03d", i), c.Addrs(), "--queue", "crowd", "--slots", "1", "--ttl", "3s")
		leaving = append(leaving, w)
		sleepFor(t, 30*time.Millisecond)
		if i < 20 || i%4 != 0 {
			continue
		}
		must(t, leaving[0].Signal(syscall.SIGKILL))
		must(t, leaving[1].Signal(syscall.SIGTERM))
		killed[leaving[0].ID] = true
		leaving = leaving[2:]
	}
	l.finish(t)
	l.checkResults(t, c, localcluster.NewTally(), killed)
	must(t, c.StopWorkers())
	_, _, err := c.Digest(withTimeout(t, time.Minute))
	must(t, err)
	t.Logf("%d tasks completed once by a hundred workers, of whom %d were killed", len(l.want), len(killed))
}

// TestRestartedWorkerGetsNewFences restarts a worker under the same id while it holds no task. Like
// any other worker, it must get new tasks with new fencing tokens. This is a variant of case 6 of
// docs/internals/cases.md.
func TestRestartedWorkerGetsNewFences(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	var lastFence uint64
	for incarnation := range 3 {
		w := startWorker(t, c, "w01", c.Addrs(), "--slots", "1")
		receipt, err := cl.Submit(ctx, commandTask(t, "", fmt.Sprint(incarnation), "sha256sum"))
		must(t, err)
		task, err := cl.Wait(ctx, receipt.ID)
		must(t, err)
		if got, err := commandStdout(task); err != nil || got != sha256sumOutput(fmt.Sprint(incarnation)) {
			t.Errorf("life %d: task printed %q (%v)", incarnation, got, err)
		}
		attempts := task.GetEnded()
		for i, a := range attempts { // the task may be assigned to the previous process until the leader notices its death
			if done := i == len(attempts)-1; a.GetWorkerId() != "w01" || a.GetFence() <= lastFence || done != (a.GetCause() == "completed") {
				t.Fatalf("life %d: attempts %v, want the last alone completed, all by w01 above fence %d", incarnation, attempts, lastFence)
			}
			lastFence = a.GetFence()
		}
		must(t, w.Kill())
	}
}
