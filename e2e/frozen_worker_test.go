package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
)

// TestFrozenWorkerIsFencedOff freezes a worker for longer than its TTL, so that its task runs on
// another worker with a greater fencing token. The result that the first worker reports after the
// thaw must be rejected and set aside, and must change nothing (S6). This is case 4 of
// docs/internals/cases.md.
func TestFrozenWorkerIsFencedOff(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	frozen := startWorker(t, c, "frozen", c.Addrs(), "--queue", "q", "--slots", "1", "--ttl", "3s")
	gate := filepath.Join(c.Dir(), "gate-") // creating the file gate+WORKER lets the program finish on that worker
	task := shellTask(t, "q", "touch "+gate+"reached; "+waitForFileScript(gate+"$TASKRAFT_WORKER")+"; echo $TASKRAFT_WORKER; touch "+gate+"passed")
	task.MaxAttempts = 3
	r, err := cl.Submit(ctx, task)
	must(t, err)
	first := awaitRunning(t, cl, r.ID, 0)
	await := func(mark string) {
		t.Helper()
		must(t, localcluster.Poll(ctx, 10*time.Millisecond, "the program has "+mark+" the gate", func() bool {
			_, err := os.Stat(gate + mark)
			return err == nil
		}))
	}
	await("reached")
	must(t, frozen.Signal(syscall.SIGSTOP))
	startWorker(t, c, "heir", c.Addrs(), "--queue", "q", "--slots", "1")
	second := awaitRunning(t, cl, r.ID, first.GetAttempt().GetFence())
	if second.GetAttempt().GetWorkerId() != "heir" {
		t.Fatalf("it runs at %v", second.GetAttempt())
	}
	// SIGSTOP takes effect asynchronously. Only the reassignment proves that the worker cannot
	// report in time.
	must(t, os.WriteFile(gate+"frozen", nil, 0o600))
	await("passed")
	must(t, frozen.Signal(syscall.SIGCONT))
	var late []localcluster.Settled
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "the late report is answered", func() bool {
		lines, err := c.Settled()
		must(t, err)
		late = append(late, lines...)
		return len(late) > 0
	}))
	if late[0].Worker != "frozen" || late[0].Outcome != "STALE_REASSIGNED" {
		t.Errorf("the late report: %+v, want STALE_REASSIGNED for frozen", late[0])
	}
	must(t, os.WriteFile(gate+"heir", nil, 0o600))
	done, err := cl.Wait(ctx, r.ID)
	must(t, err)
	if got, err := commandStdout(done); err != nil || got != "heir\n" || done.GetFailures() != 0 {
		t.Errorf("the result is %q (%v), %d failures counted", got, err, done.GetFailures())
	}
}
