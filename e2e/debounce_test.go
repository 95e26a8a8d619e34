package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
)

// TestDebounceThroughALeaderKill makes a thousand submits with one unique key, and kills the leader
// halfway through. Only the last submit may run, although a worker is idle the whole time.
func TestDebounceThroughALeaderKill(t *testing.T) {
	t.Parallel()
	const submits = 1000
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	startWorker(t, c, "w1", c.Addrs(), "--queue", "search")
	leader, err := c.Leader(withTimeout(t, time.Minute))
	must(t, err)
	killed := make(chan error, 1)
	start := time.Now()
	for n := range submits {
		if n == submits/2 {
			go func() { killed <- leader.Kill() }()
		}
		task := commandTask(t, "search", "", "echo", fmt.Sprint("change ", n+1))
		task.UniqueKey = "reindex-7"
		task.OnExisting = client.Replace
		task.Delay = 5 * time.Second
		task.AtLatest = 10 * time.Minute
		r, err := cl.Submit(withTimeout(t, time.Minute), task)
		must(t, err)
		if again := n > 0; r.ID != 1 || r.Replaced != again || r.Existing != again {
			t.Fatalf("submit %d: %+v, want task 1, replaced %t", n+1, r, again)
		}
	}
	t.Logf("%d submits took %v", submits, time.Since(start).Round(time.Millisecond))
	must(t, <-killed)
	must(t, leader.Start())
	task, err := cl.Wait(withTimeout(t, time.Minute), 1)
	must(t, err)
	if got, err := commandStdout(task); err != nil || got != fmt.Sprintf("change %d\n", submits) || task.GetAttempts() != 1 {
		t.Errorf("attempt %d printed %q (%v), want the last change in the first one", task.GetAttempts(), got, err)
	}
	tasks, _, err := cl.ListPage(withTimeout(t, time.Minute), "", 10, "", client.WithLinearizable())
	must(t, err)
	if len(tasks) != 1 {
		t.Error(invariant.Violation("S20", "there are %d tasks, want one", len(tasks)))
	}
	must(t, c.AwaitCatchUp(withTimeout(t, time.Minute), leader))
	_, _, err = c.Digest(withTimeout(t, time.Minute))
	must(t, err)
}
