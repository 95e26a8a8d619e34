package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/internal/testing/testport"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// startPushWorker starts a push worker process, and waits until the leader has connected to it.
func startPushWorker(t *testing.T, c *localcluster.Cluster, cl *client.Client, id string, args ...string) *localcluster.Worker {
	t.Helper()
	w := startWorker(t, c, id, c.Addrs(), append([]string{"--push", "127.0.0.1:0"}, args...)...)
	awaitOnline(t, cl, id)
	return w
}

// awaitOnline waits until the leader reports a worker as online, and returns the worker's record.
func awaitOnline(t *testing.T, cl *client.Client, id string) *taskraftv1.Worker {
	t.Helper()
	var w *taskraftv1.Worker
	ctx := withTimeout(t, time.Minute)
	must(t, localcluster.Poll(ctx, 20*time.Millisecond, id+" is online", func() bool {
		var err error
		w, err = cl.Worker(ctx, id)
		return err == nil && w.GetState() == taskraftv1.WorkerState_WORKER_ONLINE
	}))
	return w
}

// TestUnreachablePushAddressIsExplained registers an address at which nothing listens, as a worker
// behind NAT does.
func TestUnreachablePushAddressIsExplained(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	addr := testport.Address(t)
	must(t, cl.AddPushWorker(withTimeout(t, time.Minute), addr))
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 20*time.Millisecond, "the worker's entry has the error", func() bool {
		w, _ := cl.Worker(t.Context(), addr)
		return w.GetPushError() == "connection refused"
	}))
	out, status := runCLI(t, c, "cluster", "health")
	if status != 1 || !strings.Contains(out, "connection refused") || !strings.Contains(out, "--advertise-push") || strings.Contains(out, "restart") {
		t.Errorf("cluster health exits with status %d:\n%s", status, out)
	}
}

// TestPushOverIPv6 checks that a push worker can have an IPv6 address. The worker is listed under
// its address until the leader reaches it.
func TestPushOverIPv6(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skipf("this machine has no IPv6: %v", err)
	}
	defer l.Close() // this listener never responds
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	for _, args := range [][]string{{"add", "--push"}, {"remove"}} {
		if _, status := runCLI(t, c, slices.Concat([]string{"worker"}, args, []string{l.Addr().String()})...); status != 0 {
			t.Errorf("worker %s exits with status %d", args[0], status)
		}
	}
	startWorker(t, c, "w1", c.Addrs(), "--push", "[::1]:0")
	r, err := cl.Submit(withTimeout(t, time.Minute), commandTask(t, "default", "", "true"))
	must(t, err)
	if task, err := cl.Wait(withTimeout(t, time.Minute), r.ID); task.GetState() != taskraftv1.TaskState_SUCCEEDED {
		t.Errorf("the task is %v (%v)", task, err)
	}
	workers, err := cl.Workers(withTimeout(t, time.Minute), true, client.WithLinearizable())
	if err != nil || len(workers) != 1 {
		t.Errorf("the workers are %v (%v), want only w1", workers, err)
	}
}

// TestPushWorkersShareTasks has two push workers convert five texts to upper case, and checks that
// both get a share. It then repeats the tasks with one worker killed.
func TestPushWorkersShareTasks(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	// With such a long TTL, w1's tasks are reassigned in time only if the leader notices its death
	// directly.
	w1 := startPushWorker(t, c, cl, "w1", "--slots", "4", "--ttl", "10m")
	startPushWorker(t, c, cl, "w2", "--slots", "4")
	texts := []string{"hello world", "distributed systems", "one master", "two workers", "five tasks"}
	gather := func() map[string]int {
		t.Helper()
		ctx := withTimeout(t, time.Minute)
		var tasks []client.Task
		for _, text := range texts {
			tasks = append(tasks, commandTask(t, "default", text, "tr", "a-z", "A-Z"))
		}
		receipts, err := cl.SubmitMany(ctx, tasks)
		must(t, err)
		countByWorker := make(map[string]int)
		for i, r := range receipts {
			task, err := cl.Wait(ctx, r.ID)
			must(t, err)
			if got, err := commandStdout(task); err != nil || got != strings.ToUpper(texts[i]) {
				t.Errorf("task %d says %q (%v), want %q", r.ID, got, err, strings.ToUpper(texts[i]))
			}
			ended := task.GetEnded()
			countByWorker[ended[len(ended)-1].GetWorkerId()]++
		}
		return countByWorker
	}
	// A worker can be online, or have reported its tasks, before the leader has its next request for tasks.
	must(t, localcluster.Poll(withTimeout(t, time.Minute), 20*time.Millisecond, "each worker gets two of five tasks", func() bool {
		countByWorker := gather()
		return countByWorker["w1"] >= 2 && countByWorker["w2"] >= 2
	}))
	out, _ := runCLI(t, c, "worker", "get", "w1")
	for _, want := range []string{"push", "online", "called at", "0 of 4 in use", "completed"} {
		if !strings.Contains(out, want) {
			t.Errorf("worker get does not say %q:\n%s", want, out)
		}
	}
	must(t, w1.Kill())
	if countByWorker := gather(); countByWorker["w2"] != len(texts) {
		t.Errorf("with w1 down the tasks went to %v, want all to w2", countByWorker)
	}
}

// TestPushSurvivesLeaderKill kills the leader while a push worker runs a task. The next leader must
// call the worker with the same fencing token, and join the running execution. The test then shuts
// the worker down gracefully, and kills and restarts a worker that was added manually.
func TestPushSurvivesLeaderKill(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 3*time.Minute)
	w1 := startPushWorker(t, c, cl, "w1", "--slots", "1")
	ran := filepath.Join(c.Dir(), "ran")
	r, err := cl.Submit(ctx, commandTask(t, "default", "", "sh", "-c", fmt.Sprintf("echo x >> %s; sleep 2; echo done", ran)))
	must(t, err)
	first := awaitRunning(t, cl, r.ID, 0)
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, "it was begun", func() bool { return countExecutions(t, ran) == 1 }))
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	task, err := cl.Wait(ctx, r.ID)
	must(t, err)
	if got, err := commandStdout(task); err != nil || got != "done\n" {
		t.Errorf("it printed %q (%v)", got, err)
	}
	if n := countExecutions(t, ran); n != 1 || task.GetAttempts() != 1 {
		t.Error(invariant.Violation("S7", "executed %d times in %d attempts, want once", n, task.GetAttempts()))
	}
	if got := task.GetEnded()[0].GetFence(); got != first.GetAttempt().GetFence() {
		t.Errorf("completed under fence %d, want %d", got, first.GetAttempt().GetFence())
	}
	must(t, leader.Start())

	r, err = cl.Submit(ctx, commandTask(t, "default", "", "sleep", "60"))
	must(t, err)
	awaitRunning(t, cl, r.ID, 0)
	if _, _, err = cl.Cancel(ctx, r.ID, ""); err != nil {
		t.Fatal(err)
	}
	if task, err = cl.Wait(ctx, r.ID); err != nil || task.GetState() != taskraftv1.TaskState_CANCELLED {
		t.Errorf("a cancelled task is %v (%v)", task.GetState(), err)
	}
	must(t, w1.Stop(time.Minute))
	if out, _ := runCLI(t, c, "worker", "list", "-o", "name"); out != "" {
		t.Errorf("after its goodbye worker list prints %q", out)
	}

	ports, err := localcluster.FreePorts(1)
	must(t, err)
	addr := fmt.Sprintf("127.0.0.1:%d", ports[0])
	if _, code := runCLI(t, c, "worker", "add", "--push", addr); code != 0 {
		t.Fatalf("worker add exited %d", code)
	}
	if out, _ := runCLI(t, c, "worker", "list"); !strings.Contains(out, addr) || !strings.Contains(out, "away") {
		t.Errorf("worker list does not show who is not there yet:\n%s", out)
	}
	w2 := startWorker(t, c, "w2", c.Addrs(), "--push", addr)
	boot := awaitOnline(t, cl, "w2").GetBootId()
	must(t, w2.Kill())
	startWorker(t, c, "w2", c.Addrs(), "--push", addr)
	must(t, localcluster.Poll(ctx, 20*time.Millisecond, "another process took over", func() bool {
		return awaitOnline(t, cl, "w2").GetBootId() != boot
	}))
	task2 := commandTask(t, "default", "", "echo", "all")
	task2.Broadcast = &client.Broadcast{}
	r, err = cl.Submit(ctx, task2)
	must(t, err)
	if task, err = cl.Wait(ctx, r.ID); err != nil || task.GetBroadcast().GetAcked() != 1 {
		t.Errorf("a broadcast to a push worker: %v (%v)", task, err)
	}
	if _, code := runCLI(t, c, "worker", "remove", "w2"); code != 0 {
		t.Errorf("worker remove exited %d", code)
	}
	if out, _ := runCLI(t, c, "worker", "list", "-o", "name"); out != "" {
		t.Errorf("after its removal worker list prints %q", out)
	}
}

// countExecutions returns the number of lines in a file to which each execution of a task appends
// one line.
func countExecutions(t *testing.T, file string) int {
	t.Helper()
	text, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return 0
	}
	must(t, err)
	return strings.Count(string(text), "\n")
}

// TestPushPage runs the example of docs/sdks/push-workers.md.
func TestPushPage(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	runPageBlockOnCluster(t, c, "docs/sdks/push-workers.md")
}
