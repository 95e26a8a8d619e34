package e2e

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/taskraft/taskraft/client"
	"github.com/taskraft/taskraft/worker"
)

// largeBacklog is the number of waiting tasks in the benchmarks of this file.
const largeBacklog = 1_000_000

// submitCopies submits n copies of a task, and returns the last id.
func submitCopies(b *testing.B, c *client.Client, task client.Task, n int) uint64 {
	task.Payload = make([]byte, 256)
	tasks := slices.Repeat([]client.Task{task}, 1000)
	var calls errgroup.Group
	calls.SetLimit(4)
	lastIDs := make([]uint64, n/len(tasks))
	for i := range lastIDs {
		calls.Go(func() error {
			receipts, err := c.SubmitMany(b.Context(), tasks)
			if err == nil {
				lastIDs[i] = receipts[len(receipts)-1].ID
			}
			return err
		})
	}
	must(b, calls.Wait())
	return slices.Max(lastIDs)
}

// startIdleHandlers starts a worker whose handlers do nothing, until the benchmark ends.
func startIdleHandlers(b *testing.B, masters []string, limits map[string]worker.Limit) {
	var running sync.WaitGroup
	b.Cleanup(running.Wait)
	running.Go(func() {
		err := worker.Run(b.Context(), worker.Config{
			Masters: masters, Slots: 2000, Limits: limits, Logger: slog.New(slog.DiscardHandler),
			Default: func(context.Context, *worker.Task) (worker.Result, error) { return worker.Result{}, nil },
		})
		if err != nil {
			b.Error(err)
		}
	})
}

// BenchmarkFreeKind compares the throughput of a kind beside a large backlog of a limited kind, in the
// same queue, with its throughput on an empty cluster. The two clusters take turns.
func BenchmarkFreeKind(b *testing.B) {
	const tasksPerTurn = 100_000
	emptyMasters, fullMasters := newCluster(b).Addrs(), newCluster(b).Addrs()
	empty, full := newClient(b, emptyMasters), newClient(b, fullMasters)
	startIdleHandlers(b, emptyMasters, nil)
	startIdleHandlers(b, fullMasters, map[string]worker.Limit{"limited": {MaxRunning: 3, Rate: client.RateLimit{Tokens: 10, Period: time.Second}}})
	submitCopies(b, full, client.Task{Kind: "limited"}, largeBacklog)

	turn := func(c *client.Client) float64 {
		start := time.Now()
		_, err := c.Wait(b.Context(), submitCopies(b, c, client.Task{Kind: "free"}, tasksPerTurn))
		must(b, err)
		return tasksPerTurn / time.Since(start).Seconds()
	}
	var alone, ratios []float64
	for b.Loop() {
		alone = append(alone, turn(empty))
		ratios = append(ratios, turn(full)/alone[len(alone)-1])
	}
	slices.Sort(alone)
	slices.Sort(ratios)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(alone[len(alone)/2], "alone-tasks/s")
	b.ReportMetric(ratios[len(ratios)/2], "beside/alone")
}

// BenchmarkPurge measures the purge of a large backlog, and the slowest submit to another queue meanwhile.
func BenchmarkPurge(b *testing.B) {
	for name, callbacks := range map[string][]client.Task{"plain": nil, "follow-up": {{Queue: "hooks", Kind: "ended"}}} {
		b.Run(name, func(b *testing.B) {
			c := newClient(b, newCluster(b).Addrs())
			var slowest time.Duration
			for b.Loop() {
				b.StopTimer()
				submitCopies(b, c, client.Task{Queue: "purged", FollowUp: callbacks}, largeBacklog)
				b.StartTimer()
				id, _, err := c.PurgeQueue(b.Context(), "purged", false)
				must(b, err)
				for isDone := false; !isDone; {
					start := time.Now()
					_, err := c.Submit(b.Context(), client.Task{Queue: "other"})
					must(b, err)
					slowest = max(slowest, time.Since(start))
					sweep, err := c.Sweep(b.Context(), id)
					must(b, err)
					isDone = sweep.GetFinishTime() != nil
				}
			}
			b.ReportMetric(float64(slowest.Milliseconds()), "slowest-submit-ms")
			ready, err := c.CountLive(b.Context(), "queue=hooks")
			must(b, err)
			b.ReportMetric(float64(ready), "ready-callbacks")
		})
	}
}
