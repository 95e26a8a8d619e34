package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/internal/testing/invariant"
	"github.com/taskraft/taskraft/lab/localcluster"
	"github.com/taskraft/taskraft/worker"
)

// TestFairShare has three weighted tenants fill a queue, one of them with far more tasks than the
// others, and kills the leader repeatedly while workers run. A tenant's progress is its number of
// started tasks divided by its weight. While two tenants both have waiting tasks, their progress
// may differ by at most the equivalent of one task of each, even across leader changes (S24).
func TestFairShare(t *testing.T) {
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	ctx := withTimeout(t, 3*time.Minute)
	weights := map[string]int{"flood": 1, "large": 3, "small": 2}
	_, err := cl.UpdateQueue(ctx, "imports", client.QueueSettings{
		Share: true, MaxRunningPerKey: 100, Weights: map[string]uint32{"large": 3, "small": 2},
	})
	must(t, err)
	tenant := make(map[uint64]string)
	remaining := map[string]int{"flood": 12000, "large": 4500, "small": 3000}
	for _, key := range []string{"flood", "large", "small"} {
		batch := client.Batch{Name: key}
		for range remaining[key] {
			batch.Tasks = append(batch.Tasks, client.Task{Queue: "imports", Kind: "import", ConcurrencyKey: key})
		}
		r, err := cl.SubmitBatch(ctx, batch)
		must(t, err)
		for i := range r.Total {
			tenant[r.First+i] = key
		}
	}
	stop := startImporters(ctx, t, c.Addrs())
	for i := range 4 {
		must(t, localcluster.Poll(ctx, 5*time.Millisecond, "more is done", func() bool {
			q, err := cl.Queue(ctx, "imports", client.WithStale())
			return err == nil && q.GetSucceeded() >= uint64(1500*(i+1))
		}))
		leader, err := c.Leader(ctx)
		must(t, err)
		killAndRestart(t, c, leader)
	}
	must(t, localcluster.Poll(ctx, 10*time.Millisecond, "all is done", func() bool {
		q, err := cl.Queue(ctx, "imports", client.WithStale())
		return err == nil && q.GetSucceeded() == uint64(len(tenant))
	}))
	stop()
	started, compared := make(map[string]int), 0
	maxDeviation := 0.0 // the largest deviation of a tenant from its share, while all three have tasks
	for _, id := range listAssignedTasks(ctx, t, cl, "imports") {
		key := tenant[id]
		started[key]++
		remaining[key]--
		if n := started["flood"] + started["large"] + started["small"]; min(remaining["flood"], remaining["large"], remaining["small"]) > 0 {
			maxDeviation = max(maxDeviation, math.Abs(float64(started[key])-float64(n*weights[key])/6))
		}
		for other, n := range started {
			if remaining[key] < 0 || remaining[other] < 1 {
				continue // one of the two tenants has no waiting tasks
			}
			compared++
			ahead := float64(started[key])/float64(weights[key]) - float64(n)/float64(weights[other])
			if ahead > 1/float64(weights[key])+1/float64(weights[other]) {
				t.Fatal(invariant.Violation("S24", "%s has started %d tasks and %s %d, with weights %d and %d", key, started[key], other, n, weights[key], weights[other]))
			}
		}
	}
	if compared < 10_000 {
		t.Errorf("only %d starts were compared: %v", compared, started)
	}
	t.Logf("%d starts over four leader kills, %d comparisons; the furthest from its share that a tenant was: %.2f turns", len(tenant), compared, maxDeviation)
	_, _, err = c.Digest(ctx)
	must(t, err)
}

// startImporters runs workers in this process until stop is called.
func startImporters(ctx context.Context, t *testing.T, masters []string) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	const workers = 3
	workerErrs := make(chan error, workers)
	for i := range workers {
		go func() {
			workerErrs <- worker.Run(ctx, worker.Config{
				Masters: masters, ID: fmt.Sprint("importer", i), Slots: 8, Queues: []worker.Queue{{Name: "imports"}},
				Handlers: map[string]worker.Handler{"import": func(ctx context.Context, _ *worker.Task) (worker.Result, error) {
					select {
					case <-time.After(2 * time.Millisecond):
					case <-ctx.Done():
					}
					return worker.Result{}, nil
				}},
			})
		}()
	}
	return func() {
		cancel()
		for range workers {
			if err := <-workerErrs; err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
	}
}

// listAssignedTasks returns the ids of a queue's tasks in the order in which their attempts were
// assigned.
func listAssignedTasks(ctx context.Context, t *testing.T, cl *client.Client, queue string) (ids []uint64) {
	t.Helper()
	for e, err := range cl.Events(ctx, client.EventQuery{Queue: queue, Types: []string{"assigned"}}) {
		must(t, err)
		ids = append(ids, e.GetTask())
	}
	return ids
}

// TestImportExampleIsFair runs examples/import, and kills the leader during the run. One of a
// thousand shops floods the queue. It must get no more than its fair turns until the other shops'
// lists have started.
func TestImportExampleIsFair(t *testing.T) {
	const flood, shops, lists = 5000, 1000, 3
	c := newCluster(t)
	cl := newClient(t, c.Addrs())
	program := filepath.Join(scratchDir, "import")
	must(t, goBuild(t.Context(), "./examples/import", program))
	ctx := withTimeout(t, 2*time.Minute)
	cmd := exec.CommandContext(ctx, program, "-masters", strings.Join(c.Addrs(), ","))
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	must(t, cmd.Start())
	must(t, localcluster.Poll(ctx, 5*time.Millisecond, "some lists are imported", func() bool {
		b, err := cl.Batch(ctx, 2, client.WithStale())
		return err == nil && b.GetSucceeded() >= 500
	}))
	leader, err := c.Leader(ctx)
	must(t, err)
	must(t, leader.Kill())
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%v\n%s", err, out.String())
	}
	t.Logf("\n%s", out.String())
	floodStarts, otherStarts := 0, 0
	for _, id := range listAssignedTasks(ctx, t, cl, "imports") {
		if id > flood {
			otherStarts++
		} else if otherStarts < (shops-1)*lists {
			floodStarts++
		}
	}
	if otherStarts != (shops-1)*lists || floodStarts > lists+1 {
		t.Errorf("%d lists of %d other shops were started, and meanwhile %d of the one that flooded the queue, want at most %d",
			otherStarts, shops-1, floodStarts, lists+1)
	}
}
