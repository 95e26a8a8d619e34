package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// TestPurgeAcrossLeaderKill purges a long queue with the CLI, and kills the leader during the
// purge. Exactly the tasks that were waiting must be cancelled, none of them may start, and the
// command must print their number. A task that is submitted after the purge has started must run.
func TestPurgeAcrossLeaderKill(t *testing.T) {
	const n = 60_000
	c := newCluster(t)
	ctx := withTimeout(t, 4*time.Minute)
	cl := newClient(t, c.Addrs())
	submitBacklog(t, cl, n, "long", map[string]string{"tenant": "7"})
	other := submitBacklog(t, cl, 10, "other", nil)
	waiting, err := cl.CountPurge(ctx, "long", false)
	must(t, err)
	if waiting != n {
		t.Fatalf("%d tasks wait, want %d", waiting, n)
	}

	purge := startCLI(ctx, t, c, "queue", "purge", "long", "--yes")
	leader, err := c.Leader(ctx)
	must(t, err)
	var after client.Receipt
	for { // wait until the purge has started, although it may also have finished by then
		q, err := cl.Queue(ctx, "long")
		must(t, err)
		if q.GetCancelled() > 0 {
			killAndRestart(t, c, leader)
			after, err = cl.Submit(ctx, shellTask(t, "long", "true"))
			must(t, err)
			break
		}
	}
	startWorker(t, c, "w1", c.Addrs(), "--queue", "long", "--queue", "other", "--slots", "4")
	if code := purge.waitExitCode(t); code != 0 || strings.TrimSpace(purge.stdout.String()) != fmt.Sprint(n) {
		t.Errorf("the purge ends with %d and says %q, want %d:\n%s", code, purge.stdout.String(), n, purge.stderr.String())
	}
	done, err := cl.Wait(ctx, after.ID)
	must(t, err)
	if done.GetState() != taskraftv1.TaskState_SUCCEEDED {
		t.Errorf("the task submitted after the purge is %v", done.GetState())
	}
	for _, id := range other {
		_, err := cl.Wait(ctx, id)
		must(t, err)
	}
	q, err := cl.Queue(ctx, "long")
	must(t, err)
	if q.GetCancelled()+q.GetTrimmedTotal() != n || q.GetSucceeded() != 1 || q.GetSubmittedTotal() != n+1 {
		t.Error(invariant.Violation("S14, S16", "the purged queue: %v", q))
	}
	if live, err := cl.CountLive(ctx, "queue=long"); err != nil || live != 0 {
		t.Errorf("%d tasks are left, %v", live, err)
	}
	must(t, c.AwaitCatchUp(ctx, leader))
	must(t, c.StopWorkers())
	if _, _, err := c.Digest(withTimeout(t, time.Minute)); err != nil {
		t.Error(invariant.Violation("C1", "the masters' tables: %v", err))
	}
}

// TestBulkCancelAcrossLeaderKill cancels tasks by label, and kills the leader during the sweep. The
// tasks with a different label must still run.
func TestBulkCancelAcrossLeaderKill(t *testing.T) {
	const n = 20_000
	c := newCluster(t)
	ctx := withTimeout(t, 4*time.Minute)
	cl := newClient(t, c.Addrs())
	submitBacklog(t, cl, n, "mixed", map[string]string{"tenant": "7"})
	kept := submitBacklog(t, cl, 20, "mixed", map[string]string{"tenant": "8"})
	leader, err := c.Leader(ctx)
	must(t, err)
	sweep, count, err := cl.CancelAll(ctx, client.TaskFilter{Labels: map[string]string{"tenant": "7"}}.String(), "unwanted")
	must(t, err)
	if count != n {
		t.Errorf("%d tasks match, want %d", count, n)
	}
	killAndRestart(t, c, leader)
	s, err := cl.WaitSweep(ctx, sweep)
	must(t, err)
	if s.GetCancelled() != n || s.GetEnded() != 0 {
		t.Errorf("swept %v", s)
	}
	startWorker(t, c, "w1", c.Addrs(), "--queue", "mixed", "--slots", "4")
	for _, id := range kept {
		got, err := cl.Wait(ctx, id)
		must(t, err)
		if got.GetState() != taskraftv1.TaskState_SUCCEEDED {
			t.Errorf("task %d with another label is %v", id, got.GetState())
		}
	}
	must(t, c.AwaitCatchUp(ctx, leader))
	must(t, c.StopWorkers())
}

// submitBacklog submits n command tasks that do nothing, and returns their ids.
func submitBacklog(t *testing.T, cl *client.Client, n int, queue string, labels map[string]string) (ids []uint64) {
	t.Helper()
	for len(ids) < n {
		tasks := make([]client.Task, min(1000, n-len(ids)))
		for i := range tasks {
			tasks[i] = shellTask(t, queue, "true")
			tasks[i].Labels = labels
		}
		receipts, err := cl.SubmitMany(withTimeout(t, time.Minute), tasks)
		must(t, err)
		for _, r := range receipts {
			ids = append(ids, r.ID)
		}
	}
	return ids
}
