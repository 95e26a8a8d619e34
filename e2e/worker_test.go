package e2e

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestDrainAndRemoveWorker drains a busy worker, kills the leader, and removes the worker. Its
// running task must finish, and later tasks must go to another worker.
func TestDrainAndRemoveWorker(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	w1 := startWorker(t, c, "w1", c.Addrs(), "--slots", "2", "--label", "zone=a")
	gate := filepath.Join(c.Dir(), "gate")
	held, err := cl.Submit(ctx, commandTask(t, "default", "", "sh", "-c", waitForFileScript(gate)+"; sleep 1; echo done"))
	must(t, err)
	awaitRunning(t, cl, held.ID, 0)

	out, code := runCLI(t, c, "worker", "drain", "w1")
	if code != 0 || !strings.Contains(out, "draining") {
		t.Fatalf("worker drain exited %d and printed\n%s", code, out)
	}
	out, _ = runCLI(t, c, "worker", "get", "w1")
	for _, want := range []string{"draining", "zone=a", "1 of 2 in use", "RUNNING task", "pid", "last heard"} {
		if !strings.Contains(out, want) {
			t.Errorf("worker get does not say %q:\n%s", want, out)
		}
	}
	if _, code := runCLI(t, c, "worker", "remove", "w1"); code != 6 {
		t.Errorf("removing a worker that holds a task exited %d, want 6", code)
	}
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	next, err := cl.Submit(ctx, commandTask(t, "default", "", "echo", "elsewhere"))
	must(t, err)
	must(t, os.WriteFile(gate, nil, 0o600))
	out, code = runCLI(t, c, "worker", "drain", "w1", "--wait")
	if code != 0 || !strings.Contains(out, "drained") {
		t.Errorf("worker drain --wait exited %d and printed\n%s", code, out)
	}
	task, err := cl.Get(ctx, held.ID)
	must(t, err)
	if got, err := commandStdout(task); err != nil || got != "done\n" {
		t.Errorf("what the drained worker held printed %q (%v)", got, err)
	}
	if task, err = cl.Get(ctx, next.ID); err != nil || task.GetState() != taskraftv1.TaskState_READY {
		t.Errorf("with only a drained worker the next task is %v (%v), want READY", task.GetState(), err)
	}
	startWorker(t, c, "w2", c.Addrs())
	if task, err = cl.Wait(ctx, next.ID); err != nil || task.GetEnded()[0].GetWorkerId() != "w2" {
		t.Errorf("the next task ran at %v (%v), want w2", task.GetEnded(), err)
	}

	if _, code := runCLI(t, c, "worker", "remove", "w1"); code != 0 {
		t.Errorf("removing a drained worker exited %d", code)
	}
	must(t, localcluster.Poll(ctx, 20*time.Millisecond, "the removed process ends", func() bool { return !w1.Running() }))
	out, _ = runCLI(t, c, "worker", "list", "-o", "name")
	if out != "w2\n" {
		t.Errorf("worker list prints %q, want w2", out)
	}
	out, _ = runCLI(t, c, "worker", "list", "--gone")
	if !strings.Contains(out, "gone") {
		t.Errorf("worker list --gone does not show w1:\n%s", out)
	}
	if _, code := runCLI(t, c, "worker", "get", "w9"); code != 5 {
		t.Errorf("an unknown worker exits %d, want 5", code)
	}
}

// runCLI runs a taskraft command against the cluster, and returns its standard output and exit
// code. Its standard error goes to the test's log.
func runCLI(t *testing.T, c *localcluster.Cluster, args ...string) (string, int) {
	t.Helper()
	cmd := exec.CommandContext(withTimeout(t, time.Minute), c.Binary(), args...)
	cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","))
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if stderr.Len() > 0 {
		t.Logf("taskraft %s: %s", strings.Join(args, " "), stderr.String())
	}
	if _, failed := errors.AsType[*exec.ExitError](err); err != nil && !failed {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// runPageBlockOnCluster runs a page's first tested block against the cluster.
func runPageBlockOnCluster(t *testing.T, c *localcluster.Cluster, page string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, page))
	must(t, err)
	block := testedBlockPattern.FindSubmatch(text)
	if block == nil {
		t.Fatalf("%s has no block of tested commands", page)
	}
	cmd := exec.CommandContext(withTimeout(t, time.Minute), "bash", "-euxo", "pipefail")
	cmd.Env = append(os.Environ(), "TASKRAFT_MASTERS="+strings.Join(c.Addrs(), ","), "PATH="+filepath.Dir(c.Binary())+":"+os.Getenv("PATH"))
	cmd.Dir, cmd.Stdin = c.Dir(), bytes.NewReader(block[1])
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", page, err, out)
	}
	t.Logf("\n%s", out)
}
