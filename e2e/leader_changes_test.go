package e2e

import (
	"flag"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/rpc/taskraftv1"
)

// leaderChanges is the number of leader changes in TestWorkersConsumeThroughLeaderChanges.
var leaderChanges = flag.Int("changes", 30, "changes of the leader in TestWorkersConsumeThroughLeaderChanges")

// TestWorkersConsumeThroughLeaderChanges checks that streaming and pulling workers still get tasks
// after each leader change. This is case 15 of docs/internals/cases.md. `make cases` runs it with a
// thousand changes.
func TestWorkersConsumeThroughLeaderChanges(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	queues := []string{"w1", "w2", "w3"}
	for _, w := range queues {
		startWorker(t, c, w, c.Addrs(), "--queue", w)
	}
	p := newPullWorker(t, c, "p1", "p1")
	slowest, killed := time.Duration(0), 0
	for n := range *leaderChanges {
		leader, err := c.Leader(withTimeout(t, time.Minute))
		must(t, err)
		if n%10 == 9 {
			killAndRestart(t, c, leader)
			must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
			killed++
		} else {
			_, err = cl.Transfer(withTimeout(t, time.Minute), "")
			must(t, err)
		}
		start := time.Now()
		ids := make(map[string]uint64)
		for _, q := range append(queues, "p1") {
			r, err := cl.Submit(withTimeout(t, time.Minute), shellTask(t, q, "true"))
			must(t, err)
			ids[q] = r.ID
		}
		a := p.mustRequest()
		if a.GetTask() != ids["p1"] {
			t.Fatalf("after %d changes the puller got task %d, want %d", n+1, a.GetTask(), ids["p1"])
		}
		expectOutcome(t, "the puller's completion", p.complete(a, "done"), taskraftv1.Outcome_ACCEPTED)
		for q, id := range ids {
			task, err := cl.Wait(withTimeout(t, time.Minute), id)
			if err != nil || task.GetState() != taskraftv1.TaskState_SUCCEEDED {
				t.Fatalf("after %d changes %s does not consume: %v, %v", n+1, q, task, err)
			}
		}
		slowest = max(slowest, time.Since(start))
	}
	total := 0
	for task, err := range cl.List(withTimeout(t, time.Minute), "", client.WithLinearizable()) {
		must(t, err)
		total++
		if task.GetAttempts() != 1 {
			t.Errorf("task %d took %d attempts", task.GetId(), task.GetAttempts())
		}
	}
	if want := *leaderChanges * 4; total != want {
		t.Error(invariant.Violation("S1, S2", "%d tasks are listed, want %d", total, want))
	}
	t.Logf("%d changes, %d of them kills; all four workers had done a task each within %v of any", *leaderChanges, killed, slowest.Round(time.Millisecond))
}
