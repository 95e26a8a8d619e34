package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// getBroadcastTargets returns a broadcast's task, and its targets keyed by worker id.
func getBroadcastTargets(t *testing.T, c *client.Client, id uint64) (*taskraftv1.Task, map[string]*taskraftv1.Target) {
	t.Helper()
	task, all, err := c.Targets(withTimeout(t, time.Minute), id)
	must(t, err)
	byWorker := make(map[string]*taskraftv1.Target)
	for _, x := range all {
		byWorker[x.GetWorkerId()] = x
	}
	return task, byWorker
}

// TestBroadcastWithFaults broadcasts to three busy workers. While they run the broadcast, one
// worker and the leader are killed, a fourth worker joins, and the killed worker restarts. Each of
// the three must run the broadcast and be counted once.
func TestBroadcastWithFaults(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 2*time.Minute)
	ran := filepath.Join(c.Dir(), "ran")
	var workers []*localcluster.Worker
	for i := range 3 {
		workers = append(workers, startWorker(t, c, fmt.Sprintf("w%d", i+1), c.Addrs(), "--slots", "1", "--label", "role=web"))
	}
	startWorker(t, c, "db", c.Addrs(), "--slots", "1", "--label", "role=db")
	for range 4 {
		busy, err := cl.Submit(ctx, commandTask(t, "default", "", "sleep", "300"))
		must(t, err)
		awaitRunning(t, cl, busy.ID, 0)
	}
	gate := filepath.Join(c.Dir(), "gate")
	task := commandTask(t, "default", "", "sh", "-c", "echo $TASKRAFT_WORKER >> "+ran+"; "+waitForFileScript(gate))
	task.Broadcast = &client.Broadcast{Selector: map[string]string{"role": "web"}, Deadline: time.Minute}
	r, err := cl.Submit(ctx, task)
	must(t, err)
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, "all three run it", func() bool { return countExecutions(t, ran) == 3 }))
	must(t, workers[0].Kill())
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	must(t, os.WriteFile(gate, nil, 0o600))
	startWorker(t, c, "w4", c.Addrs(), "--slots", "1", "--label", "role=web") // joins too late to be a target
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "two have acknowledged", func() bool {
		current, _ := getBroadcastTargets(t, cl, r.ID)
		return current.GetBroadcast().GetAcked() == 2
	}))
	current, all := getBroadcastTargets(t, cl, r.ID)
	if current.GetState() != taskraftv1.TaskState_RUNNING || all["w1"].GetState() == taskraftv1.TargetState_TARGET_ACKED || len(all) != 3 {
		t.Errorf("without w1: %v, %v", current.GetState(), all)
	}
	startWorker(t, c, "w1", c.Addrs(), "--slots", "1", "--label", "role=web")
	finished, err := cl.Wait(ctx, r.ID)
	must(t, err)
	if finished.GetState() != taskraftv1.TaskState_SUCCEEDED || finished.GetBroadcast().GetAcked() != 3 {
		t.Errorf("in the end: %v, %v", finished.GetState(), finished.GetBroadcast())
	}
	_, all = getBroadcastTargets(t, cl, r.ID)
	if all["w1"].GetAttempts() != 2 || all["w2"].GetAttempts() != 1 || all["w3"].GetAttempts() != 1 {
		t.Errorf("attempts %d, %d, %d, want 2, 1, 1", all["w1"].GetAttempts(), all["w2"].GetAttempts(), all["w3"].GetAttempts())
	}
	if n := countExecutions(t, ran); n != 4 { // w1 runs it twice, because the kill interrupted its first execution
		t.Error(invariant.Violation("S7", "it was executed %d times, want 4", n))
	}
}

// TestBroadcastPage runs the example in docs/guides/broadcast.md. It also checks the CLI's output
// and exit code when the workers fail, when no worker matches, and with -o json.
func TestBroadcastPage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	startWorker(t, c, "w1", c.Addrs(), "--label", "role=web")
	startWorker(t, c, "w2", c.Addrs(), "--label", "role=web")
	startWorker(t, c, "w3", c.Addrs(), "--label", "role=db")
	cl := newClient(t, c.Addrs())
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 20*time.Millisecond, "three workers are there", func() bool {
		all, err := cl.Workers(t.Context(), false)
		return err == nil && len(all) == 3
	}))
	runPageBlockOnCluster(t, c, "docs/guides/broadcast.md")

	out, code := runCLI(t, c, "submit", "--broadcast", "role=web", "--max-attempts", "1", "--wait", "--", "sh", "-c", "echo no >&2; exit 1")
	if code != 3 || strings.Count(out, "failed") != 2 {
		t.Errorf("failing at both exited %d and printed\n%s", code, out)
	}
	_, code = runCLI(t, c, "submit", "--broadcast", "role=none", "--wait", "--", "true")
	if code != 3 {
		t.Errorf("a broadcast to nobody exited %d, want 3", code)
	}
	out, code = runCLI(t, c, "submit", "--broadcast", "all", "--acks", "any", "--wait", "-o", "json", "--", "true")
	if code != 0 {
		t.Errorf("a broadcast to all exited %d", code)
	}
	var got struct {
		Task    struct{ State string }
		Targets []struct{ State string }
	}
	if err := json.Unmarshal([]byte(out), &got); err != nil || got.Task.State != "SUCCEEDED" || len(got.Targets) != 3 {
		t.Errorf("-o json prints %s (%v)", out, err)
	}
}
